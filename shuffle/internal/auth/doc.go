// Package auth secures the connections of the shuffle service. It implements Spark's two authentication methods, with their
// optional encryption:
//
//   - SASL DIGEST-MD5 (spark.authenticate), with or without the auth-conf
//     encryption of RFC 2831, here with 3DES, the cipher that Java's client
//     picks. This cryptography is obsolete, but Spark's default.
//   - Spark's own AuthEngine (spark.network.crypto.enabled): the
//     forward-secure X25519 handshake of Spark 3.1.3/3.2.0 and later, with both
//     key derivations ("engine versions" 1 and 2), and the challenge protocol
//     of 2.2.0 to 3.1.2, followed by AES-CTR or, with clients from 3.4.4, 3.5.2
//     and 4.0.0 on, AES-GCM.
//
// A [Handshake] receives the bodies of a connection's first RPCs and returns the
// responses. When it is done, its [Session] names the application that the
// connection belongs to, and contains the [Channel] that encrypts it, if any. A
// handshake does no I/O. [Client] is the client side.
//
// A wrong secret and an unknown application return the same error, so nobody can
// probe for application ids.
//
// Spark 4 can also use TLS for RPC. [ReadTLS] reads its settings, and [TLSServer] and [TLSClient] make the connections.
package auth
