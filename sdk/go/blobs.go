package aspen

import "context"

// Blobs are files and folders that nodes of the mesh store, by the hashes of their contents. Each is kept
// under a name, and removed some time after its last name is released.
type Blobs struct{ native *object }

// Blobs returns the files and folders of the mesh.
func (n *Node) Blobs() (*Blobs, error) {
	native, err := n.native.now("blobs")
	if err != nil {
		return nil, err
	}
	return &Blobs{native.(*object)}, nil
}

// BlobOptions say how a file or folder is stored.
type BlobOptions struct {
	// Replicas is the number of nodes that store it, unless it is 0.
	Replicas uint64
}

// Blob is a file or folder that nodes store.
type Blob struct {
	// Hash has 64 hex digits that follow from the contents.
	Hash string
	// Size is the number of bytes of its files.
	Size     uint64
	IsFolder bool
	// Names keep it.
	Names []string
	// Replicas is the number of nodes that store it.
	Replicas uint64
}

func blobOf(item any) Blob {
	all := fieldsOf(item)
	return Blob{all.text(), all.number(), all.yes(), all.texts(), all.number()}
}

func hashOf(hash any, err error) (string, error) {
	text, _ := hash.(string)
	return text, err
}

// Put stores a string, bytes or a JSON value, and returns the hash.
func (b *Blobs) Put(ctx context.Context, name string, data any, options ...BlobOptions) (string, error) {
	encoded, err := encode(data)
	if err != nil {
		return "", err
	}
	return hashOf(b.native.do(ctx, "put", name, encoded, count(only(options).Replicas)))
}

// PutFile stores a file, and returns its hash.
func (b *Blobs) PutFile(ctx context.Context, name, path string, options ...BlobOptions) (string, error) {
	return hashOf(b.native.do(ctx, "put_file", name, path, count(only(options).Replicas)))
}

// PutFolder stores a folder with all that is in it, and returns its hash.
func (b *Blobs) PutFolder(ctx context.Context, name, path string, options ...BlobOptions) (string, error) {
	return hashOf(b.native.do(ctx, "put_folder", name, path, count(only(options).Replicas)))
}

// Get returns the bytes of a file.
func (b *Blobs) Get(ctx context.Context, hash string) (Data, error) {
	data, err := b.native.do(ctx, "get", hash)
	bytes, _ := data.(Data)
	return bytes, err
}

// GetFile writes a file to a new place, and returns its bytes. It continues where a call before was cut off.
func (b *Blobs) GetFile(ctx context.Context, hash, path string) (uint64, error) {
	size, err := b.native.do(ctx, "get_file", hash, path)
	return numberOf(size), err
}

// GetFolder writes a folder to a new place, and returns the number of its files.
func (b *Blobs) GetFolder(ctx context.Context, hash, path string) (uint64, error) {
	files, err := b.native.do(ctx, "get_folder", hash, path)
	return numberOf(files), err
}

// Info returns what nodes say of a file or folder, or ErrNotFound.
func (b *Blobs) Info(ctx context.Context, hash string) (Blob, error) {
	blob, err := b.native.do(ctx, "info", hash)
	return found(blob, err, "such file or folder", blobOf)
}

// List returns all files and folders.
func (b *Blobs) List(ctx context.Context) ([]Blob, error) {
	blobs, err := b.native.do(ctx, "list")
	return listOf(blobs, blobOf), err
}

// Release releases a name of a file or folder, or all its names if name is empty.
func (b *Blobs) Release(ctx context.Context, hash, name string) error {
	_, err := b.native.do(ctx, "release", hash, optional(name))
	return err
}
