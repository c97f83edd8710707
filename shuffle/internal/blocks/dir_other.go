//go:build !linux || portable

package blocks

import (
	"errors"
	"fmt"
	"os"
)

// errNeedsLinux is the error of the stubs below, which stand in for the functions in dir_linux.go. Without O_PATH and
// /proc, an executor could replace a directory between check and use, so no directory is ever opened.
var errNeedsLinux = fmt.Errorf("%w: only Linux can open the directories of executors safely", errors.ErrUnsupported)

func openDir(string, []string) (int, error) { return -1, errNeedsLinux }

func openSubdir(int, string) (int, error) { return -1, errNeedsLinux }

func rootOf(int) (*os.Root, error) { return nil, errNeedsLinux }

func dirIDOf(int) DirID { return DirID{} }
