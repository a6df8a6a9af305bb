package aspen

import "context"

// Client calls the methods of a service, at any node that serves it. Requests and responses are JSON values.
type Client struct {
	node       *object
	service    string
	idempotent bool
}

// Client returns a client of a service.
func (n *Node) Client(service string) *Client { return &Client{n.native, service, false} }

// Idempotent returns a client whose calls may run twice. If their server dies, they go to another server.
func (c *Client) Idempotent() *Client { return &Client{c.node, c.service, true} }

// decode reads JSON text into a variable of the program, which may be nil.
func decode(value any, into any) error {
	if into == nil {
		return nil
	}
	if err := dataOf(value).Decode(into); err != nil {
		return &Error{Kind: ErrInvalidArgument, Message: "the response does not fit to its variable: " + err.Error()}
	}
	return nil
}

// decoded reads a result that is JSON.
func decoded[T any](value any, err error) (result T, _ error) {
	if err == nil {
		err = decode(value, &result)
	}
	return result, err
}

// Call calls a method, and decodes its response into the variable that response points to, or ignores it if
// that is nil. A call without a deadline in its context ends after 30 seconds.
func (c *Client) Call(ctx context.Context, method string, request, response any) error {
	text, err := toJSON(request)
	if err != nil {
		return err
	}
	trace := pairs(traced(ctx, nil))
	value, err := c.node.doUntil(ctx, "call", c.service, method, text, remaining(ctx), nil, c.idempotent, trace)
	if err != nil {
		return err
	}
	return decode(value, response)
}

// Stream calls a method with many responses.
func (c *Client) Stream(ctx context.Context, method string, request any) (*Stream[Data], error) {
	text, err := toJSON(request)
	if err != nil {
		return nil, err
	}
	responses, err := c.node.do(ctx, "call_stream", c.service, method, text)
	return streamOf(responses, err, sure(dataOf))
}

// Upload is a call with many requests and one response.
type Upload struct{ native *object }

// Upload calls a method with many requests and one response.
func (c *Client) Upload(ctx context.Context, method string) (*Upload, error) {
	call, err := c.node.do(ctx, "upload", c.service, method)
	if err != nil {
		return nil, err
	}
	return &Upload{call.(*object)}, nil
}

func send(ctx context.Context, native *object, item any) error {
	text, err := toJSON(item)
	if err != nil {
		return err
	}
	_, err = native.do(ctx, "send", text)
	return err
}

// Send sends a request, as soon as the server has space for it.
func (u *Upload) Send(ctx context.Context, request any) error { return send(ctx, u.native, request) }

// Finish ends the requests, and decodes the response as Call does.
func (u *Upload) Finish(ctx context.Context, response any) error {
	value, err := u.native.do(ctx, "finish")
	if err != nil {
		return err
	}
	return decode(value, response)
}

// Cancel gives the call up. Without effect on one that is finished.
func (u *Upload) Cancel() error {
	_, err := u.native.now("cancel")
	return err
}

// Duplex is a call with many requests and many responses. The responses are its items.
type Duplex struct {
	*Stream[Data]
	sender *object
}

// Duplex calls a method with many requests and many responses.
func (c *Client) Duplex(ctx context.Context, method string) (*Duplex, error) {
	halves, err := c.node.do(ctx, "duplex", c.service, method)
	if err != nil {
		return nil, err
	}
	both := halves.([]any)
	responses, err := streamOf(both[1], nil, sure(dataOf))
	return &Duplex{responses, both[0].(*object)}, err
}

// Send sends a request, as soon as the server has space for it.
func (d *Duplex) Send(ctx context.Context, request any) error { return send(ctx, d.sender, request) }

// Finish ends the requests. Responses may follow.
func (d *Duplex) Finish() error {
	_, err := d.sender.now("finish")
	return err
}
