package jobs

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/clitest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// Like the command, this test caches three files in spark.ClassDataDir, whose path is fixed. It leaves them there, because
// running drivers and other tests may use the same files.
func TestSparkInheritsTheServersAndCredentialsOfTheCommand(t *testing.T) {
	for _, name := range []string{"SPARK_JAR", "SPARK_MASTER", "SERVERS", "TOKEN_FILE", "CA", "BASH_ENV"} {
		t.Setenv("HA_DISPATCHER_"+name, "inherited")
	}
	t.Setenv("BASH_ENV", "/home/ann/env")
	t.Setenv("POSIXLY_CORRECT", "1")
	t.Setenv("MASTER", "local")
	dir := t.TempDir()
	t.Chdir(dir)
	cf := cli.ClientFlags{Servers: []string{"a:1", "b:2"}, Credentials: cli.Credentials{TokenFile: "token", CAFile: "ca"}}
	assert.NoError(t, setSparkEnvironment(&cf))
	for name, want := range map[string]string{
		"MASTER": "spark+mesos://a:1,b:2", "HA_DISPATCHER_SPARK_MASTER": "spark+mesos://a:1,b:2", "HA_DISPATCHER_SERVERS": "a:1,b:2",
		"HA_DISPATCHER_TOKEN_FILE": filepath.Join(dir, "token"), "HA_DISPATCHER_CA": filepath.Join(dir, "ca"),
		"HA_DISPATCHER_BASH_ENV": "/home/ann/env",
	} {
		assert.Equal(t, name, os.Getenv(name), want)
	}
	jar := assert.Must(os.ReadFile(os.Getenv("HA_DISPATCHER_SPARK_JAR")))
	assert.Equal(t, "the jar is the plug-in", bytes.Equal(jar, sparkplugin.Jar), true)
	assert.NotContains(t, string(assert.Must(os.ReadFile(os.Getenv("BASH_ENV")))), "@HOOK@")

	// A nested command without credentials must not use those of the outer one.
	assert.NoError(t, os.Unsetenv("MASTER"))
	assert.NoError(t, setSparkEnvironment(&cli.ClientFlags{Servers: cf.Servers}))
	assert.Equal(t, "the user's BASH_ENV", os.Getenv("HA_DISPATCHER_BASH_ENV"), "/home/ann/env")
	for _, name := range []string{"MASTER", "POSIXLY_CORRECT", "HA_DISPATCHER_TOKEN_FILE", "HA_DISPATCHER_CA"} {
		_, set := os.LookupEnv(name)
		assert.Equal(t, name+" is set", set, false)
	}
}

func TestOnlyShellScriptsAreRewrittenToSeeTheMaster(t *testing.T) {
	for _, c := range []struct{ firstLine, command, want string }{
		{"#!/bin/sh", "FILE a", "/bin/sh: sh -c DEFAULT. FILE FILE a"},
		{"#!/usr/bin/env sh -eu", "FILE a", "/bin/sh: sh -eu -c DEFAULT. FILE FILE a"},
		{"#!/bin/bash", "FILE a", "FILE: FILE a"},
		{"date", "sh FILE a", "sh: sh -c DEFAULT. FILE FILE a"},
		{"date", "dash -c date name a", "dash: dash -c DEFAULTdate name a"},
		{"date", "sh -x FILE", "sh: sh -x FILE"},
		{"date", "sh -c", "sh: sh -c"},
		{"date", "sh", "sh: sh"},
	} {
		file := clitest.File(t, "script", c.firstLine+"\n")
		args := strings.Fields(strings.ReplaceAll(c.command, "FILE", file))
		program, args := withMaster(args[0], args)
		got := strings.NewReplacer(file, "FILE", defaultMasterCommand, "DEFAULT", "'", "").Replace(program + ": " + strings.Join(args, " "))
		assert.Equal(t, c.command+" with "+c.firstLine, got, c.want)
	}
}

func TestSparkRefusesACertificateAndAMissingProgram(t *testing.T) {
	for flag, want := range map[string]string{"--cert=c": "use --token-file", "--ca=c": "pip install"} {
		code, out := command(t, "spark", "--server", clitest.StartFakeNode(t), flag, filepath.Join(t.TempDir(), "missing"))
		assert.Equal(t, "the exit code with "+flag, code, cli.ExitUsage)
		assert.Contains(t, out, want)
	}
}
