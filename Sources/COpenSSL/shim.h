// Makes OpenSSL's headers available to Swift.
#pragma once

// workq uses the API of OpenSSL 3.0, parts of which cause deprecation warnings in later versions.
#define OPENSSL_API_COMPAT 30000

#include <openssl/conf.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

// OpenSSL 4 hides the members of ASN1_TIME, so Swift imports this pointer as another type than with OpenSSL 3.
typedef const ASN1_TIME *copenssl_time;
