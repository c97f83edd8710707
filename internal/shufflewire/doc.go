// Package shufflewire is the byte format of Spark's network module and its external
// shuffle clients: frames, and the messages inside them.
//
// It converts bytes to values and back, enforces every limit that a hostile peer
// could try to exceed, and opens no sockets or files. All numbers are big-endian,
// as in Java's DataOutput. The format comes from Spark's network-common and
// network-shuffle modules, versions 2.2.0 to 3.5.1; Spark 4.x sends the same bytes.
//
// There are two layers:
//
//   - A [Frame] is one unit on the connection. [Reader] extracts frames from a
//     byte stream, and limits their size and the memory of unfinished ones;
//     [AppendFrame] and the functions next to it write them.
//   - A [Message] is the body of an RPC frame: [DecodeMessage] and [AppendMessage].
//
// Decoders never allocate more than the bytes that have arrived: a declared array
// length is checked against the rest of the frame before it is used.
package shufflewire
