// Package blocks finds, reads, checks and deletes the files in which Spark's
// executors keep shuffle output and cached partitions.
//
// An executor registers its local directories once, as a [Location]. The path
// of a file within them follows from a hash of its name, Java's
// String.hashCode; [Location.Find] computes it. The output of a map task is a
// data file with all its reduce partitions and an index file with their
// offsets. [Store.Shuffle] turns (shuffle, map, reduce range) into a [Block], a
// range of an open file. Indexes are cached up to a number of bytes, and data
// files up to a number of descriptors. Both are checked against the file system
// on every use, so a rewritten file is never served from memory.
//
// No path is trusted. A directory is opened without following links that
// executors could have created, must still be the registered one, and is then
// used through [os.Root], so that nothing leads out of it. [RemoveDir]
// deletes a directory only if it is still the registered one; if its name is
// not blockmgr-*, it deletes only what a block manager would have created in
// it.
package blocks
