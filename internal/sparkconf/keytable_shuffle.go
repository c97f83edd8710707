package sparkconf

import "math"

// This file declares the properties of the external shuffle service (package shuffle). They are outside MesosPrefix,
// so they have no Doc and Check ignores them: each is validated where it is read. Unit applies to a plain number, and a
// size without a Unit is in bytes.

// The properties that Spark defines, and documents.
var (
	ShuffleCleanerInterval = duration(Key{Name: "spark.shuffle.cleaner.interval", Unit: "s", Default: "30s"})
	ShuffleIdleTimeout     = duration(Key{Name: "spark.shuffle.io.connectionTimeout", Unit: "s"}) // defaults to NetworkTimeout
	ShuffleIndexCacheSize  = memory(Key{Name: "spark.shuffle.service.index.cache.size", Default: "100m"})
	ShuffleMaxChunks       = integer(Key{Name: "spark.shuffle.maxChunksBeingTransferred", Min: atLeast(math.MinInt64), Max: math.MaxInt64})
	ShufflePort            = integer(Key{Name: "spark.shuffle.service.port", Default: "7337", Min: atLeast(1)})
	ShuffleReceiveBuffer   = memory(Key{Name: "spark.shuffle.io.receiveBuffer"})
	ShuffleSendBuffer      = memory(Key{Name: "spark.shuffle.io.sendBuffer"})
	ShuffleService         = boolean(Key{Name: "spark.shuffle.service.enabled", Default: "false"})
)

// The properties that only this project's shuffle service has. docs/shuffle.md describes them.
var (
	ShuffleAccessLogEvery     = integer(Key{Name: "spark.shuffle.service.accessLog.every", Default: "100", Min: atLeast(0)})
	ShuffleAllowedDirs        = list(Key{Name: "spark.shuffle.service.allowedDirs"})
	ShuffleLegacyAuth         = boolean(Key{Name: "spark.shuffle.service.auth.legacy", Default: "true"})
	ShuffleMaxConnections     = integer(Key{Name: "spark.shuffle.service.maxConnections", Default: "8192", Min: atLeast(1), Max: 1 << 20})
	ShuffleMaxOpenChunks      = integer(Key{Name: "spark.shuffle.service.maxOpenChunks", Default: "1048576", Min: atLeast(1), Max: math.MaxInt64})
	ShuffleMaxRequestSize     = memory(Key{Name: "spark.shuffle.service.maxRequestSize", Default: "16m"})
	ShuffleOpenFiles          = integer(Key{Name: "spark.shuffle.service.openFiles", Default: "2048", Min: atLeast(1), Max: 1 << 20})
	ShuffleOrphanTimeout      = duration(Key{Name: "spark.shuffle.service.orphan.timeout", Unit: "s", Default: "72h"})
	ShuffleOrphanUnregistered = boolean(Key{Name: "spark.shuffle.service.orphan.unregistered", Default: "false"})
	ShuffleRegistrationsSize  = memory(Key{Name: "spark.shuffle.service.registrations.maxSize", Default: "64m"})
	ShuffleRequestMemory      = memory(Key{Name: "spark.shuffle.service.requestMemory", Default: "128m"})
	ShuffleSecretsFile        = text(Key{Name: "spark.shuffle.service.secretsFile"})
	ShuffleSendfileMinSize    = memory(Key{Name: "spark.shuffle.service.sendfile.minSize", Default: "64k"})
	ShuffleTLSRequired        = boolean(Key{Name: "spark.shuffle.service.tls.required", Default: "false"})
)
