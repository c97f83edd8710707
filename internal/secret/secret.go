// Package secret creates and verifies the secrets that authenticate applications in client mode, the drivers that the
// cluster launches, and the agents that fetch their uploaded files. The replicated state holds only hashes of them.
//
// The secret of a driver or a fetcher contains the ID of its task, so that a node can find the hash to compare it with.
package secret

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"strings"
)

// The prefixes identify a secret's purpose, both to the nodes and to scanners for leaked secrets.
const (
	appPrefix    = "app_"
	driverPrefix = "driver_"
	fetchPrefix  = "fetch_"

	executorFetchPrefix = "executor_fetch_"
)

// Random returns at least 128 random bits as text.
func Random() string { return rand.Text() }

// OfApp derives an application's secret from a random salt and its registration's idempotency key. A client that
// retries a registration therefore gets the same secret, even though the nodes do not store it.
func OfApp(salt []byte, key string) string {
	h := hmac.New(sha256.New, salt)
	h.Write([]byte(key))
	return appPrefix + base64.RawURLEncoding.EncodeToString(h.Sum(nil))
}

// IsOfApp reports whether text has the prefix of an application's secret. It does not verify the secret.
func IsOfApp(text string) bool { return strings.HasPrefix(text, appPrefix) }

// OfDriver returns a new secret for the driver attempt with this task ID.
func OfDriver(taskID string) string { return driverPrefix + taskID + "." + Random() }

// DriverTask returns the task ID in a driver's secret. It does not verify the secret.
func DriverTask(text string) (taskID string, ok bool) { return subjectOf(driverPrefix, text) }

// OfFetcher returns a new token with which an agent fetches the uploaded files of the attempt with this task ID.
func OfFetcher(taskID string) string { return fetchPrefix + taskID + "." + Random() }

// FetcherTask returns the task ID in a token from OfFetcher. It does not verify the token.
func FetcherTask(text string) (taskID string, ok bool) { return subjectOf(fetchPrefix, text) }

// OfExecutorFetcher returns the token with which an agent fetches the uploaded files of an executor. The token is an
// HMAC whose key is the hash of the application's secret. That hash is in the state, so any node can verify the token
// by computing it again.
func OfExecutorFetcher(key []byte, appID, executorID string) string {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(executorID))
	return executorFetchPrefix + appID + "/" + executorID + "." + base64.RawURLEncoding.EncodeToString(h.Sum(nil))
}

// FetcherExecutor returns the application and the executor in a token from OfExecutorFetcher. It does not verify the
// token.
func FetcherExecutor(text string) (appID, executorID string, ok bool) {
	subject, _ := subjectOf(executorFetchPrefix, text)
	return strings.Cut(subject, "/")
}

// subjectOf returns the subject of a secret that has the form prefix + subject + "." + proof. The subject may contain
// dots, but the proof does not.
func subjectOf(prefix, text string) (subject string, ok bool) {
	rest, found := strings.CutPrefix(text, prefix)
	end := strings.LastIndexByte(rest, '.')
	if !found || end < 0 {
		return "", false
	}
	return rest[:end], true
}

// Hash returns the hash of a secret, as stored in the replicated state.
func Hash(secret string) []byte {
	sum := sha256.Sum256([]byte(secret))
	return sum[:]
}

// Matches reports whether text hashes to hash, with a comparison in constant time. An empty hash matches nothing.
func Matches(hash []byte, text string) bool {
	return subtle.ConstantTimeCompare(hash, Hash(text)) == 1
}
