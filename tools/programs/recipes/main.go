// Command recipes measures the lock or the queue of etcd's Go client for bench/store-client, and prints the rate.
//
//	recipes lock|queue CONTENDERS SECONDS ENDPOINT
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	recipe "go.etcd.io/etcd/client/v3/experimental/recipes"
)

// These three are the same as in bench/store-client/recipe-workloads.ts.
const (
	clientCount = 10
	backlog     = 1000
	warmUp      = 5 * time.Second
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// lock returns one contender's operation. The contender keeps its session, as Go programs do.
func lock(client *clientv3.Client) func() {
	mutex := concurrency.NewMutex(must(concurrency.NewSession(client)), "lock")
	return func() {
		check(mutex.Lock(context.Background()))
		check(mutex.Unlock(context.Background()))
	}
}

// queue returns one contender's operation, which takes an item and adds another.
func queue(client *clientv3.Client) func() {
	items := recipe.NewQueue(client, "queue")
	return func() { check(items.Enqueue(must(items.Dequeue()))) }
}

func main() {
	contenders, seconds := must(strconv.Atoi(os.Args[2])), must(strconv.ParseFloat(os.Args[3], 64))
	clients := make([]*clientv3.Client, clientCount)
	for i := range clients {
		clients[i] = must(clientv3.New(clientv3.Config{Endpoints: os.Args[4:]}))
	}
	prepare := lock
	if os.Args[1] == "queue" {
		prepare = queue
		for range backlog {
			check(recipe.NewQueue(clients[0], "queue").Enqueue("item"))
		}
	}
	operations := make([]func(), contenders)
	for i := range operations {
		operations[i] = prepare(clients[i%clientCount])
	}
	var done atomic.Int64
	for _, operate := range operations {
		go func() {
			for {
				operate()
				done.Add(1)
			}
		}()
	}
	time.Sleep(warmUp)
	before, start := done.Load(), time.Now()
	time.Sleep(time.Duration(seconds * float64(time.Second)))
	fmt.Println(float64(done.Load()-before) / time.Since(start).Seconds())
}
