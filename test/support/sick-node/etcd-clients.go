// Keeps several of etcd's Go clients working. sick-node-fixture.ts describes the protocol.
//
//	etcd-clients ADDRESS...
//
// No call has a timeout, so a watch or a lock that hangs keeps the program from ending.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
)

const (
	// Each client chooses the servers of its streams, so it takes many to reach every server.
	clientCount = 12
	ttlSeconds  = 10
	pause       = 100 * time.Millisecond
)

var ctx = context.Background()
var lockHolders int32

// A client with the watch and the lease that it keeps from the start.
type worker struct {
	client *clientv3.Client
	key    string
	watch  clientv3.WatchChan
	lease  clientv3.LeaseID
	mutex  *concurrency.Mutex
}

func main() {
	var workers []worker
	for number := 0; number < clientCount; number++ {
		client, err := clientv3.New(clientv3.Config{Endpoints: os.Args[1:]})
		check(err)
		session, err := concurrency.NewSession(client, concurrency.WithTTL(ttlSeconds))
		check(err)
		key := fmt.Sprint("go/", number)
		mutex := concurrency.NewMutex(session, "go-lock")
		workers = append(workers, worker{client, key, client.Watch(ctx, key), session.Lease(), mutex})
	}
	runRound(workers, check)
	fmt.Println("working")

	reaction, handleReaction := context.WithCancel(ctx)
	go func() {
		io.ReadAll(os.Stdin)
		handleReaction()
	}()
	for reaction.Err() == nil {
		runRound(workers, func(err error) { fmt.Println("tolerated:", err) })
	}
	for start := time.Now(); time.Since(start) < ttlSeconds*time.Second; {
		runRound(workers, check)
	}
	runRound(workers, check)
	fmt.Println("passed")
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// Lets all workers use their keys and the lock once, at the same time.
func runRound(workers []worker, onError func(error)) {
	var group sync.WaitGroup
	for _, each := range workers {
		group.Add(1)
		go func(w worker) {
			defer group.Done()
			if err := w.useKey(); err != nil {
				onError(err)
			}
			w.useLock(onError)
		}(each)
	}
	group.Wait()
	time.Sleep(pause)
}

// Puts a key under the lease, reads it, and waits until the watch reports the put.
func (w worker) useKey() error {
	put, err := w.client.Put(ctx, w.key, "", clientv3.WithLease(w.lease))
	if err != nil {
		return err
	}
	got, err := w.client.Get(ctx, w.key)
	if err != nil {
		return err
	}
	if got.Kvs[0].ModRevision < put.Header.Revision {
		panic("a read is stale")
	}
	for response := range w.watch {
		for _, event := range response.Events {
			if event.Kv.ModRevision == put.Header.Revision {
				return nil
			}
		}
	}
	panic("a watch has ended")
}

func (w worker) useLock(onError func(error)) {
	if err := w.mutex.Lock(ctx); err != nil {
		onError(err)
	} else {
		if atomic.AddInt32(&lockHolders, 1) > 1 {
			panic("the lock has two holders")
		}
		time.Sleep(pause / clientCount)
		atomic.AddInt32(&lockHolders, -1)
	}
	// A failed Lock or Unlock can leave its key, which would block the others while the lease lasts.
	for err := w.mutex.Unlock(ctx); err != nil; err = w.mutex.Unlock(ctx) {
		onError(err)
		time.Sleep(pause)
	}
}
