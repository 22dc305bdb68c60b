// go-redis, unmodified: goredis PORT [cluster|sentinel]
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func expect(found, wanted any) {
	if fmt.Sprint(found) != fmt.Sprint(wanted) {
		check(fmt.Errorf("expected %v, found %v", wanted, found))
	}
}

func main() {
	ctx, end := context.WithTimeout(context.Background(), 30*time.Second)
	defer end()
	address := "127.0.0.1:" + os.Args[1]
	password := os.Getenv("REDIS_PASSWORD")
	var client redis.UniversalClient = redis.NewClient(&redis.Options{Addr: address, Password: password})
	if len(os.Args) > 2 && os.Args[2] == "cluster" {
		client = redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{address}, Password: password})
	} else if len(os.Args) > 2 {
		found := &redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: []string{address}, DB: 5}
		found.Password, found.SentinelPassword = password, password
		client = redis.NewFailoverClient(found)
	}
	defer client.Close()

	check(client.Del(ctx, "{go}:sum").Err())
	check(client.Set(ctx, "go:text", "value", time.Minute).Err())
	expect(client.Get(ctx, "go:text").Val(), "value")
	if err := client.Get(ctx, "go:none").Err(); !errors.Is(err, redis.Nil) {
		check(fmt.Errorf("a missing key answers %v", err))
	}
	check(client.HSet(ctx, "go:hash", "a", 1, "b", 2).Err())
	expect(client.HGetAll(ctx, "go:hash").Val(), map[string]string{"a": "1", "b": "2"})
	check(client.ZAdd(ctx, "go:board", redis.Z{Score: 1, Member: "x"}, redis.Z{Score: 2, Member: "y"}).Err())
	expect(client.ZRevRange(ctx, "go:board", 0, -1).Val(), []string{"y", "x"})

	replies, err := client.Pipelined(ctx, func(pipe redis.Pipeliner) error {
		for number := range 100 {
			pipe.Set(ctx, fmt.Sprintf("go:many:%d", number), number, 0)
		}
		return nil
	})
	check(err)
	expect(len(replies), 100)
	expect(client.Get(ctx, "go:many:99").Val(), "99")

	_, err = client.TxPipelined(ctx, func(pipe redis.Pipeliner) error {
		pipe.Incr(ctx, "{go}:sum")
		pipe.IncrBy(ctx, "{go}:sum", 4)
		return nil
	})
	check(err)
	script := redis.NewScript("return redis.call('INCRBY', KEYS[1], ARGV[1])")
	expect(script.Run(ctx, client, []string{"{go}:sum"}, 10).Val(), 15)

	listener := client.Subscribe(ctx, "go:news")
	defer listener.Close()
	_, err = listener.Receive(ctx)
	check(err)
	check(client.Publish(ctx, "go:news", "hello").Err())
	message, err := listener.ReceiveMessage(ctx)
	check(err)
	expect(message.Payload, "hello")
	fmt.Println("go-redis works")
}
