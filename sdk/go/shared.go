package aspen

import (
	"context"
	"time"
)

// Choice is a condition that may be left out.
type Choice int8

const (
	// Either is no condition.
	Either Choice = iota
	// Yes means that it must be so.
	Yes
	// No means that it must not be so.
	No
)

func (c Choice) argument() any {
	if c == Either {
		return nil
	}
	return c == Yes
}

// Order is an order of tasks or memories.
type Order string

const (
	// Created begins with the oldest.
	Created Order = "created"
	// Newest begins with the newest.
	Newest Order = "newest"
	// Updated begins with what changed longest ago.
	Updated Order = "updated"
)

// Task is something to do.
type Task struct {
	ID    uint64
	Title string
	Done  bool
	// Created is when it was created.
	Created time.Time
	// Updated is when it changed last.
	Updated time.Time
}

func taskOf(item any) Task {
	all := fieldsOf(item)
	return Task{all.number(), all.text(), all.yes(), all.time(), all.time()}
}

// found converts a result, which is an error if it is absent.
func found[T any](value any, err error, what string, convert func(any) T) (T, error) {
	var none T
	if err != nil {
		return none, err
	}
	if value == nil {
		return none, &Error{Kind: ErrNotFound, Message: "no " + what}
	}
	return convert(value), nil
}

// Tasks are the tasks that the programs of the mesh share. Each reads all that any of them wrote before.
type Tasks struct{ native *object }

// Tasks returns the tasks of the mesh.
func (n *Node) Tasks() (*Tasks, error) {
	native, err := n.native.now("tasks")
	if err != nil {
		return nil, err
	}
	return &Tasks{native.(*object)}, nil
}

// Create creates a task, and returns its number.
func (t *Tasks) Create(ctx context.Context, title string) (uint64, error) {
	id, err := t.native.do(ctx, "create", title)
	return numberOf(id), err
}

// Rename changes the title.
func (t *Tasks) Rename(ctx context.Context, id uint64, title string) error {
	_, err := t.native.do(ctx, "rename", id, title)
	return err
}

// Complete marks a task as done.
func (t *Tasks) Complete(ctx context.Context, id uint64) error {
	_, err := t.native.do(ctx, "complete", id)
	return err
}

// Delete deletes a task.
func (t *Tasks) Delete(ctx context.Context, id uint64) error {
	_, err := t.native.do(ctx, "delete", id)
	return err
}

// Get returns a task, or ErrNotFound.
func (t *Tasks) Get(ctx context.Context, id uint64) (Task, error) {
	task, err := t.native.do(ctx, "get", id)
	return found(task, err, "such task", taskOf)
}

// TaskQuery says which tasks to find. Its zero value finds all.
type TaskQuery struct {
	// Title is a text in the title.
	Title string
	// Done says whether they are done.
	Done    Choice
	OrderBy Order
	Offset  uint64
	// Limit is the most tasks to find; 0 is no limit.
	Limit uint64
}

// Find returns the tasks that a query finds.
func (t *Tasks) Find(ctx context.Context, query TaskQuery) ([]Task, error) {
	tasks, err := t.native.do(
		ctx, "find", optional(query.Title), query.Done.argument(), optional(string(query.OrderBy)),
		count(query.Offset), count(query.Limit),
	)
	return listOf(tasks, taskOf), err
}

// Changes returns a stream with an item each time that tasks have changed.
func (t *Tasks) Changes(ctx context.Context) (*Stream[uint64], error) {
	changes, err := t.native.do(ctx, "changes")
	return streamOf(changes, err, sure(numberOf))
}

// Memory is something that agents remember.
type Memory struct {
	ID      uint64
	Content string
	Tags    []string
	Source  string
	Pinned  bool
	// Created is when it was created.
	Created time.Time
	// Updated is when it changed last.
	Updated time.Time
}

func memoryOf(item any) Memory {
	all := fieldsOf(item)
	return Memory{all.number(), all.text(), all.texts(), all.text(), all.yes(), all.time(), all.time()}
}

// Memories are what the agents of the mesh remember. Each reads all that any of them wrote before.
type Memories struct{ native *object }

// Memories returns the memories of the mesh.
func (n *Node) Memories() (*Memories, error) {
	native, err := n.native.now("memories")
	if err != nil {
		return nil, err
	}
	return &Memories{native.(*object)}, nil
}

// MemoryOptions say more about a new memory.
type MemoryOptions struct {
	Tags []string
	// Source is where it comes from.
	Source string
}

// Create stores a memory, and returns its number.
func (m *Memories) Create(ctx context.Context, content string, options ...MemoryOptions) (uint64, error) {
	chosen := only(options)
	id, err := m.native.do(ctx, "create", content, chosen.Tags, chosen.Source)
	return numberOf(id), err
}

// Retag replaces the tags.
func (m *Memories) Retag(ctx context.Context, id uint64, tags ...string) error {
	_, err := m.native.do(ctx, "retag", id, tags)
	return err
}

// Pin pins a memory.
func (m *Memories) Pin(ctx context.Context, id uint64) error {
	_, err := m.native.do(ctx, "pin", id)
	return err
}

// Unpin unpins a memory.
func (m *Memories) Unpin(ctx context.Context, id uint64) error {
	_, err := m.native.do(ctx, "unpin", id)
	return err
}

// Delete deletes a memory.
func (m *Memories) Delete(ctx context.Context, id uint64) error {
	_, err := m.native.do(ctx, "delete", id)
	return err
}

// Get returns a memory, or ErrNotFound.
func (m *Memories) Get(ctx context.Context, id uint64) (Memory, error) {
	memory, err := m.native.do(ctx, "get", id)
	return found(memory, err, "such memory", memoryOf)
}

// MemoryQuery says which memories to find. Its zero value finds all.
type MemoryQuery struct {
	// Text is a text in the content.
	Text string
	// AllTags must all be there, and of AnyTag one.
	AllTags, AnyTag []string
	Pinned          Choice
	OrderBy         Order
	Offset          uint64
	// Limit is the most memories to find; 0 is no limit.
	Limit uint64
}

// Find returns the memories that a query finds.
func (m *Memories) Find(ctx context.Context, query MemoryQuery) ([]Memory, error) {
	memories, err := m.native.do(
		ctx, "find", optional(query.Text), query.AllTags, query.AnyTag, query.Pinned.argument(),
		optional(string(query.OrderBy)), count(query.Offset), count(query.Limit),
	)
	return listOf(memories, memoryOf), err
}

// Changes returns a stream with an item each time that memories have changed.
func (m *Memories) Changes(ctx context.Context) (*Stream[uint64], error) {
	changes, err := m.native.do(ctx, "changes")
	return streamOf(changes, err, sure(numberOf))
}
