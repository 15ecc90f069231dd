// Makes OpenSSL's headers available to Swift.
#pragma once

#include <openssl/conf.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

// OpenSSL 4 hides the members of ASN1_TIME, so Swift imports this pointer as another type than with OpenSSL 3.
typedef const ASN1_TIME *copenssl_time;
