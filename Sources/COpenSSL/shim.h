// Makes OpenSSL's headers available to Swift.
#pragma once

#include <openssl/conf.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
