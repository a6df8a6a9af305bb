package aspen

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// Waits for something that works have an end, so that a fault does not hang the tests.
const waitTimeout = 30 * time.Second

// folder is for all files of the tests.
var folder string

// program runs a program until the tests end, and waits until it says that it is ready.
func program(ready string, command ...string) (stop func(), err error) {
	process := exec.Command(command[0], command[1:]...)
	output, err := process.StdoutPipe()
	if err != nil {
		return nil, err
	}
	process.Stderr = os.Stderr
	if err := process.Start(); err != nil {
		return nil, err
	}
	stop = func() {
		_ = process.Process.Signal(os.Interrupt)
		_ = process.Wait()
	}
	lines := bufio.NewScanner(output)
	for lines.Scan() {
		if strings.Contains(lines.Text(), ready) {
			go func() {
				for lines.Scan() {
				}
			}()
			return stop, nil
		}
	}
	stop()
	return nil, fmt.Errorf("%v ended", command)
}

// All programs of the tests share a mesh and a cluster with each other, and with no one else.
func run(tests *testing.M) (int, error) {
	var err error
	if folder, err = os.MkdirTemp("", "aspen"); err != nil {
		return 1, err
	}
	defer os.RemoveAll(folder)
	// The tests build programs: the tools of Go keep their own folders.
	cache, err := exec.Command("go", "env", "GOCACHE", "GOPATH").Output()
	if err != nil {
		return 1, err
	}
	places := strings.Fields(string(cache))
	os.Setenv("GOCACHE", places[0])
	os.Setenv("GOPATH", places[1])
	os.Setenv("NET_CONFIG_DIR", filepath.Join(folder, "net"))
	os.Setenv("XDG_RUNTIME_DIR", folder)
	os.Setenv("HOME", folder)
	os.Unsetenv("ASPEN_TICKET")
	os.Unsetenv("ASPEN_TOKEN")
	os.Unsetenv("ASPEN_CONTEXT")
	os.Unsetenv("XDG_CONFIG_HOME")
	stop, err := program("Ctrl-C stops", filepath.Join(os.Getenv("NET_MESH_PROGRAMS"), "aspen"), "dev")
	if err != nil {
		return 1, err
	}
	defer stop()
	return tests.Run(), nil
}

func TestMain(tests *testing.M) {
	code, err := run(tests)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(code)
}

// within is a context with an end.
func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	t.Cleanup(cancel)
	return ctx
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func node(t *testing.T) *Cluster {
	t.Helper()
	started, err := Start(within(t))
	must(t, err)
	t.Cleanup(func() { must(t, started.Close()) })
	return started
}

// soon waits until something is so.
func soon(t *testing.T, is func() bool) {
	t.Helper()
	for ctx := within(t); !is(); time.Sleep(time.Millisecond) {
		must(t, ctx.Err())
	}
}
