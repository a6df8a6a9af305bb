// A chat without a server: go run . NAME [ROOM]
//
// Run sdk/go/build once before.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"

	"github.com/aspen-cluster/aspen"
)

type said struct {
	From string `json:"from"`
	Text string `json:"text"`
}

func listen(ctx context.Context, events *aspen.Stream[aspen.Event], own string) {
	for {
		event, err := events.Next(ctx)
		if err != nil {
			return
		}
		var heard said
		if event.Publisher != own && event.Data.Decode(&heard) == nil {
			fmt.Printf("%s: %s\n", heard.From, heard.Text)
		}
	}
}

func chat(ctx context.Context, name, room string) error {
	node, err := aspen.Start(ctx)
	if err != nil {
		return err
	}
	defer node.Close()
	events, err := node.Subscribe(ctx, room)
	if err != nil {
		return err
	}
	go listen(ctx, events, node.Identity())
	fmt.Println(name, "is in the room")

	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		if _, err := node.Publish(ctx, room, said{name, lines.Text()}); err != nil {
			return err
		}
	}
	return lines.Err()
}

func main() {
	if len(os.Args) < 2 {
		log.Fatal("usage: chat NAME [ROOM]")
	}
	room := "lobby"
	if len(os.Args) > 2 {
		room = os.Args[2]
	}
	if err := chat(context.Background(), os.Args[1], "chat/"+room); err != nil {
		log.Fatal(err)
	}
}
