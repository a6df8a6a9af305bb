package aspen

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A program that ends with work under way.
const ends = `package main

import (
	"context"

	"github.com/aspen-cluster/aspen"
)

func main() {
	ctx := context.Background()
	node, err := aspen.Start(ctx)
	if err != nil {
		panic(err)
	}
	events, err := node.Subscribe(ctx, "a")
	if err != nil {
		panic(err)
	}
	go events.Next(ctx)
	go node.Client("nothing").Call(ctx, "a", nil, nil)
}
`

func TestTheProgramsOfTheReadmeRun(t *testing.T) {
	text, err := os.ReadFile("README.md")
	must(t, err)
	own, err := os.Getwd()
	must(t, err)
	project := filepath.Join(folder, "project")
	write := func(name, source string) {
		place := filepath.Join(project, name)
		must(t, os.MkdirAll(place, 0o700))
		must(t, os.WriteFile(filepath.Join(place, name+".go"), []byte(source), 0o600))
	}
	for _, found := range regexp.MustCompile("(?s)```go\n// (\\w+)\\.go\n(.*?)```").FindAllSubmatch(text, -1) {
		write(string(found[1]), string(found[2]))
	}
	write("ends", ends)

	edit := regexp.MustCompile("go mod edit .*").FindString(string(text))
	edit = strings.ReplaceAll(edit, "/path/to/sdk/go", own)
	for _, command := range []string{"go mod init project", edit, "go vet ./...", "mkdir bin && go build -o bin ./..."} {
		process := exec.Command("sh", "-c", command)
		process.Dir = project
		if said, err := process.CombinedOutput(); err != nil {
			t.Fatalf("%s: %s", command, said)
		}
	}

	built := func(name string) string { return filepath.Join(project, "bin", name) }
	stop, err := program("ready", built("greeter"))
	must(t, err)
	defer stop()
	for name, expected := range map[string]string{
		"hello":   "Hello, Ann!\ntoo slow\n",
		"sensors": "sensors/temperature 21.5\n",
		"state":   "hello\nset jobs/1 {\"to\":\"Ann\"}\ndeploying\n",
		"ends":    "",
	} {
		said, err := exec.CommandContext(within(t), built(name)).CombinedOutput()
		if err != nil || string(said) != expected {
			t.Errorf("%s: %v %q", name, err, said)
		}
	}
}
