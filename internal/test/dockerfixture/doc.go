// Package dockerfixture runs the Docker containerizer of a real Mesos with a real docker client, against a mock
// daemon that only records which containers it is asked to create. Unlike the real daemon in package
// containers, it needs no cgroups v1, and accepts any network and port mapping.
//
// The client is that of [Engine], which package containers uses too.
// A docker on the PATH is never used, and the client only gets the socket of the mock.
//
// Image is independent of all this: it imitates the directories and the user of an image, without Docker.
package dockerfixture
