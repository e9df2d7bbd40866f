// The system's OpenSSL 3, of which only libcrypto is used.
#ifndef C_OPENSSL_H
#define C_OPENSSL_H

// The SHA256_* functions are deprecated because they bypass OpenSSL's providers. We use them for exactly that reason: they
// hash a log entry without looking up an algorithm and without allocating memory.
#define OPENSSL_SUPPRESS_DEPRECATED

#include <stdint.h>

#include <openssl/bn.h>
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/md5.h>
#include <openssl/obj_mac.h>
#include <openssl/param_build.h>
#include <openssl/sha.h>
#include <openssl/x509.h>

// These functions create keys directly from their numbers. d2i_PUBKEY would take ten times as long, because it tries one
// decoder after the other. They are in C because OpenSSL's parameters keep pointers to their names, and a pointer that Swift
// passes is valid only during the call. They return NULL when the key can't be created.

// Makes a key from the builder's parameters, and frees the builder.
static inline EVP_PKEY *copenssl_make_key(const char *kind, int selection, OSSL_PARAM_BLD *builder, int is_filled) {
    EVP_PKEY *key = NULL;
    OSSL_PARAM *parameters = is_filled ? OSSL_PARAM_BLD_to_param(builder) : NULL;
    EVP_PKEY_CTX *context = EVP_PKEY_CTX_new_from_name(NULL, kind, NULL);
    if (parameters != NULL && context != NULL && EVP_PKEY_fromdata_init(context) == 1 &&
        EVP_PKEY_fromdata(context, &key, selection, parameters) != 1) {
        key = NULL;
    }
    EVP_PKEY_CTX_free(context);
    OSSL_PARAM_free(parameters);
    OSSL_PARAM_BLD_free(builder);
    return key;
}

// `point` is the public key. `number` is the private key, or NULL for a public key only.
static inline EVP_PKEY *copenssl_elliptic_key(int curve, const void *point, size_t count, const BIGNUM *number) {
    OSSL_PARAM_BLD *builder = OSSL_PARAM_BLD_new();
    int is_filled =
        builder != NULL &&
        OSSL_PARAM_BLD_push_utf8_string(builder, OSSL_PKEY_PARAM_GROUP_NAME, OBJ_nid2sn(curve), 0) == 1 &&
        OSSL_PARAM_BLD_push_octet_string(builder, OSSL_PKEY_PARAM_PUB_KEY, point, count) == 1 &&
        (number == NULL || OSSL_PARAM_BLD_push_BN(builder, OSSL_PKEY_PARAM_PRIV_KEY, number) == 1);
    return copenssl_make_key("EC", number == NULL ? EVP_PKEY_PUBLIC_KEY : EVP_PKEY_KEYPAIR, builder, is_filled);
}

static inline EVP_PKEY *copenssl_rsa_key(const BIGNUM *modulus, const BIGNUM *exponent) {
    OSSL_PARAM_BLD *builder = OSSL_PARAM_BLD_new();
    int is_filled = builder != NULL && modulus != NULL && exponent != NULL &&
                    OSSL_PARAM_BLD_push_BN(builder, OSSL_PKEY_PARAM_RSA_N, modulus) == 1 &&
                    OSSL_PARAM_BLD_push_BN(builder, OSSL_PKEY_PARAM_RSA_E, exponent) == 1;
    return copenssl_make_key("RSA", EVP_PKEY_PUBLIC_KEY, builder, is_filled);
}

// The Swift module Cryptography stores this structure as 14 integers of 64 bits.
_Static_assert(sizeof(SHA256_CTX) == 14 * sizeof(uint64_t), "SHA256_CTX has another size");

#endif
