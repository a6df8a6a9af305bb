package aspen

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Cluster has everything that a program can use: the methods of Node, and keys, locks, queues, jobs and secrets. In a
// mesh, a method that needs a cluster returns ErrUnavailable.
type Cluster struct {
	*Node
	// held has the locks and leases. They end when they are forgotten, and a program may have no variable for
	// them.
	held *sync.Map
}

// ConnectOptions say which cluster to connect to.
type ConnectOptions struct {
	// Ticket is the text of a ticket, or a file with it that only you can read. Without it, Connect uses ASPEN_LOGIN
	// or the current context.
	Ticket string
	// Token is an access token, for a cluster that requires tokens: its text, or a file with it that only you can
	// read. Without it, Connect uses ASPEN_TOKEN.
	Token string
}

// Connect connects to a cluster. The context is only for the beginning.
func Connect(ctx context.Context, options ...ConnectOptions) (*Cluster, error) {
	chosen := only(options)
	native, err := engine.do(ctx, "connect", optional(chosen.Ticket), optional(chosen.Token))
	if err != nil {
		return nil, err
	}
	return &Cluster{&Node{native.(*object)}, &sync.Map{}}, nil
}

// Entry is a key of the cluster and what it holds.
type Entry struct {
	Key   string
	Value Data
	// Revision is that of the write.
	Revision uint64
}

func entryOf(item any) Entry {
	all := fieldsOf(item)
	return Entry{all.text(), all.data(), all.number()}
}

// GetOptions say which value of a key to read.
type GetOptions struct {
	// Revision is the revision at which to read. Without it, Get returns the newest value.
	Revision uint64
}

// Get returns the value of a key, or ErrNotFound.
func (c *Cluster) Get(ctx context.Context, key string, options ...GetOptions) (Entry, error) {
	entry, err := c.native.do(ctx, "get", key, count(only(options).Revision))
	return found(entry, err, "key "+key, entryOf)
}

// SetOptions say when a key ends.
type SetOptions struct {
	// TTL is the time after which it ends.
	TTL time.Duration
	// Lease is the lease with which it ends.
	Lease *Lease
}

// Set sets a key, and returns the revision of the write.
func (c *Cluster) Set(ctx context.Context, key string, value any, options ...SetOptions) (uint64, error) {
	data, err := encode(value)
	if err != nil {
		return 0, err
	}
	chosen, lease := only(options), any(nil)
	if chosen.Lease != nil {
		lease = chosen.Lease.ID
	}
	revision, err := c.native.do(ctx, "set", key, data, lasting(chosen.TTL), lease)
	return numberOf(revision), err
}

func yesOf(value any, err error) (bool, error) {
	yes, _ := value.(bool)
	return yes, err
}

// Delete deletes a key, and returns whether it was there.
func (c *Cluster) Delete(ctx context.Context, key string) (bool, error) {
	return yesOf(c.native.do(ctx, "delete", key))
}

// CompareAndSwap sets a key if it holds the expected value, and returns whether it did. nil expects that the
// key is absent.
func (c *Cluster) CompareAndSwap(ctx context.Context, key string, expected, value any) (bool, error) {
	data, err := encode(value)
	if err != nil {
		return false, err
	}
	old := any(nil)
	if expected != nil {
		if old, err = encode(expected); err != nil {
			return false, err
		}
	}
	return yesOf(c.native.do(ctx, "compare_and_swap", key, old, data))
}

// Scan returns the entries whose keys have a prefix, in order.
func (c *Cluster) Scan(ctx context.Context, prefix string) (*Stream[Entry], error) {
	entries, err := c.native.do(ctx, "scan", prefix)
	return streamOf(entries, err, sure(entryOf))
}

// ChangeKind says what happened to a key.
type ChangeKind string

const (
	// WasSet means that the key has a new value.
	WasSet ChangeKind = "set"
	// WasDeleted means that a program deleted the key.
	WasDeleted ChangeKind = "deleted"
	// HasExpired means that the key's time to live is over.
	HasExpired ChangeKind = "expired"
	// WasRevoked means that the key's lease has ended.
	WasRevoked ChangeKind = "revoked"
)

// Change is a change of a key.
type Change struct {
	Kind ChangeKind
	Key  string
	// Value is what was set, or nil.
	Value    Data
	Revision uint64
	// Previous is what the key held before, if WatchOptions asked for it.
	Previous Data
}

func changeOf(item any) Change {
	all := fieldsOf(item)
	return Change{ChangeKind(all.text()), all.text(), all.data(), all.number(), all.data()}
}

// WatchOptions say where a watch begins.
type WatchOptions struct {
	// Since is the first revision to tell of. Without it, the watch tells what happens from now on.
	Since uint64
	// Previous has changes say what the keys held before.
	Previous bool
}

// Watch returns the changes of keys that have a prefix, as they happen.
func (c *Cluster) Watch(ctx context.Context, prefix string, options ...WatchOptions) (*Stream[Change], error) {
	chosen := only(options)
	changes, err := c.native.do(ctx, "watch", prefix, count(chosen.Since), chosen.Previous)
	return streamOf(changes, err, sure(changeOf))
}

// Transaction has reads and writes that happen together, or not at all. Steps are done if all conditions
// hold, those behind Otherwise if not:
//
//	done, err := kv.Transaction().IfValue("stock", "3").Set("stock", "2").Otherwise().Get("stock").Commit(ctx)
type Transaction struct {
	native     *object
	conditions []any
	then       []any
	otherwise  []any
	steps      *[]any
	err        error
}

// Transaction begins a transaction.
func (c *Cluster) Transaction() *Transaction {
	begun := &Transaction{native: c.native}
	begun.steps = &begun.then
	return begun
}

func (t *Transaction) encode(value any) []byte {
	data, err := encode(value)
	if err != nil && t.err == nil {
		t.err = err
	}
	return data
}

func (t *Transaction) step(parts ...any) *Transaction {
	*t.steps = append(*t.steps, parts)
	return t
}

func (t *Transaction) condition(parts ...any) *Transaction {
	t.conditions = append(t.conditions, parts)
	return t
}

// IfValue is a condition: the key holds this value.
func (t *Transaction) IfValue(key string, value any) *Transaction {
	return t.condition(key, "value", "==", t.encode(value))
}

// IfRevision is a condition: the key was last written at this revision; 0 if it is absent.
func (t *Transaction) IfRevision(key string, revision uint64) *Transaction {
	return t.condition(key, "revision", "==", revision)
}

// IfExists is a condition: the key is there, or is not.
func (t *Transaction) IfExists(key string, exists bool) *Transaction {
	return t.condition(key, "exists", "==", exists)
}

// Set is a step: set a key.
func (t *Transaction) Set(key string, value any) *Transaction {
	return t.step("set", key, t.encode(value))
}

// Delete is a step: delete a key.
func (t *Transaction) Delete(key string) *Transaction { return t.step("delete", key) }

// Get is a step: read a key.
func (t *Transaction) Get(key string) *Transaction { return t.step("get", key) }

// Add is a step: add to a decimal number. An absent key is 0.
func (t *Transaction) Add(key string, number int64) *Transaction { return t.step("add", key, number) }

// Otherwise separates the steps: those that follow are done if a condition does not hold.
func (t *Transaction) Otherwise() *Transaction {
	t.steps = &t.otherwise
	return t
}

// Committed says what a transaction did.
type Committed struct {
	// Succeeded says whether all conditions held, so that the steps before Otherwise were done.
	Succeeded bool
	// Results has one for each step: nil for Set, whether the key was there for Delete, the Entry or nil for
	// Get, and the sum as an int64 for Add.
	Results []any
	// Revision is that after the transaction.
	Revision uint64
}

// Commit does it.
func (t *Transaction) Commit(ctx context.Context) (Committed, error) {
	if t.err != nil {
		return Committed{}, t.err
	}
	value, err := t.native.do(ctx, "transact", t.conditions, t.then, t.otherwise)
	all := fieldsOf(value)
	done := Committed{Succeeded: all.yes(), Results: field[[]any](all), Revision: all.number()}
	for i, result := range done.Results {
		if _, isEntry := result.(record); isEntry {
			done.Results[i] = entryOf(result)
		}
	}
	return done, err
}

// LockOptions say how a lock is held and waited for.
type LockOptions struct {
	// TTL is the time after which others get the lock if this program dies, 15 seconds unless you set it.
	TTL time.Duration
	// NoWait returns ErrTimedOut at once if another program holds the lock.
	NoWait bool
}

// Lock is a lock that this program holds, and renews until the lock or the connection is closed.
type Lock struct {
	// FencingToken is larger for each later holder, for systems that refuse smaller ones.
	FencingToken uint64
	native       *object
	held         *sync.Map
}

// Lock waits for a lock until the context ends, and holds it until Close.
func (c *Cluster) Lock(ctx context.Context, name string, options ...LockOptions) (*Lock, error) {
	chosen, timeout := only(options), remaining(ctx)
	if chosen.NoWait {
		timeout = time.Duration(0)
	}
	native, err := c.native.doUntil(ctx, "lock", name, lasting(chosen.TTL), timeout)
	if err != nil {
		return nil, err
	}
	lock := native.(*object)
	c.held.Store(lock, true)
	token, err := lock.now("fencing_token")
	return &Lock{numberOf(token), lock, c.held}, err
}

// WithLock runs a function while it holds a lock. If the lock is lost, the context of the function ends, and
// WithLock returns ErrConflict: another program may hold the lock then.
func (c *Cluster) WithLock(
	ctx context.Context, name string, function func(ctx context.Context) error, options ...LockOptions,
) error {
	lock, err := c.Lock(ctx, name, options...)
	if err != nil {
		return err
	}
	inner, cancel := context.WithCancel(ctx)
	defer cancel()
	lost := make(chan error, 1)
	go func() {
		why := lock.Lost(inner)
		if errors.Is(why, ErrConflict) {
			lost <- why
		}
		cancel()
	}()
	err = function(inner)
	select {
	case why := <-lost:
		c.held.Delete(lock.native)
		return why
	default:
	}
	if closed := lock.Close(); err == nil {
		err = closed
	}
	return err
}

// Lost waits until the lock is lost, and returns ErrConflict then.
func (l *Lock) Lost(ctx context.Context) error {
	_, err := l.native.do(ctx, "lost")
	return err
}

// Check returns ErrConflict if the lock is lost.
func (l *Lock) Check() error {
	_, err := l.native.now("check")
	return err
}

// Close releases the lock. It returns ErrConflict if the lock was lost before.
func (l *Lock) Close() error {
	l.held.Delete(l.native)
	_, err := l.native.now("release")
	return err
}

// Lease is a lease that this program keeps until it is revoked or the connection is closed.
type Lease struct {
	ID     string
	native *object
	held   *sync.Map
}

// Lease makes a lease, for keys that end with this program: after the time ttl, if it dies.
func (c *Cluster) Lease(ctx context.Context, ttl time.Duration) (*Lease, error) {
	value, err := c.native.do(ctx, "lease", ttl)
	if err != nil {
		return nil, err
	}
	native := value.(*object)
	c.held.Store(native, true)
	id, err := native.now("id")
	text, _ := id.(string)
	return &Lease{text, native, c.held}, err
}

// Lost waits until the lease is lost, and returns ErrConflict then.
func (l *Lease) Lost(ctx context.Context) error {
	_, err := l.native.do(ctx, "lost")
	return err
}

// Revoke ends the lease, and deletes its keys.
func (l *Lease) Revoke(ctx context.Context) error {
	l.held.Delete(l.native)
	_, err := l.native.do(ctx, "revoke")
	return err
}

// SecretOptions say where a secret is.
type SecretOptions struct {
	// Mount is "secret", unless you set it.
	Mount string
}

// Secret returns the fields of a secret. The token needs a policy that allows it.
func (c *Cluster) Secret(ctx context.Context, path string, options ...SecretOptions) (map[string]any, error) {
	return decoded[map[string]any](c.native.do(ctx, "secret", path, optional(only(options).Mount)))
}

// UserTokenOptions are the options of [Cluster.UserToken].
type UserTokenOptions struct {
	// TTL is the life of the token, by default and at most an hour.
	TTL time.Duration
}

// UserToken returns a token for a user of this program, with these capabilities and the user's grants.
func (c *Cluster) UserToken(ctx context.Context, user string, capabilities []string, options ...UserTokenOptions) (string, error) {
	value, err := c.native.do(ctx, "user_token", user, capabilities, lasting(only(options).TTL))
	token, _ := value.(string)
	return token, err
}

// Grant gives a user rights to documents or channels, such as "doc-read:notes/plan". Open connections follow.
func (c *Cluster) Grant(ctx context.Context, user string, capabilities []string) error {
	_, err := c.native.do(ctx, "grant", user, capabilities)
	return err
}

// Revoke removes a user's grants for these documents or channels, whichever role they give.
func (c *Cluster) Revoke(ctx context.Context, user string, capabilities []string) error {
	_, err := c.native.do(ctx, "revoke", user, capabilities)
	return err
}

// Grants returns the grants of a user, the oldest first.
func (c *Cluster) Grants(ctx context.Context, user string) ([]string, error) {
	return decoded[[]string](c.native.do(ctx, "grants", user))
}

// SetSecret writes a new version of a secret, and returns its number.
func (c *Cluster) SetSecret(ctx context.Context, path string, fields any, options ...SecretOptions) (uint64, error) {
	text, err := toJSON(fields)
	if err != nil {
		return 0, err
	}
	version, err := c.native.do(ctx, "set_secret", path, text, optional(only(options).Mount))
	return numberOf(version), err
}
