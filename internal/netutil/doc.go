// Package netutil has what package net lacks for this module's servers and clients:
//
//   - [IsLoopback], [IsUnspecified] and [HasPort] classify the addresses in flags and configuration, and [DecodePercent]
//     decodes parts of URIs.
//   - [DialFunc] lets an http.Transport use a [Dialer], such as that of a simulated network.
//   - [PeerUser] finds the Unix user at the other end of a local connection, and [RestrictToOwnUser] keeps other users
//     out.
//   - [ReservePort] holds a port for a program whose address must be known before it starts.
package netutil
