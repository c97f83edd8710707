// Package crypt reads encryption keys, and encrypts log entries and files with them.
package crypt
