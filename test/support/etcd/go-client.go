// Exercises a server through etcd's Go client, with the default settings of gRPC.
//
//	go-client ADDRESS burst    writes in bursts, and checks that every watch reports every write
//	go-client ADDRESS leases   holds leases, and prints each round of renewals
//	go-client ADDRESS reads    runs twenty reads of 30 MB at once, beside puts and renewals
//	go-client ADDRESS sync     auto-syncs over TLS, then uses and prints each member's URLs. It
//	                           reads ca.pem, cert.pem and key.pem in the working directory.
//
// The program panics if a check fails.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
	"go.etcd.io/etcd/pkg/transport"
)

const (
	watcherCount = 8
	writerCount  = 10
	txnsEach     = 3
	putsPerTxn   = 100
	// The number of events, including one that follows the bursts.
	eventCount = writerCount*txnsEach*putsPerTxn + 1
	leaseCount = 10
	ttlSeconds = 8
)

var ctx = context.Background()

func main() {
	map[string]func(){"burst": burst, "leases": holdLeases, "reads": readInParallel, "sync": autoSync}[os.Args[2]]()
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func connect() *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{os.Args[1]}})
	check(err)
	return client
}

// Runs `count` calls of `work` at the same time, and waits for them.
func inParallel(count int, work func(number int)) {
	var group sync.WaitGroup
	group.Add(count)
	for number := 0; number < count; number++ {
		go func(number int) {
			work(number)
			group.Done()
		}(number)
	}
	group.Wait()
}

func burst() {
	// Each watch has its own connection, because gRPC enlarges the windows only in the first bursts.
	var watches []clientv3.WatchChan
	addWatches := func() {
		for i := 0; i < watcherCount/2; i++ {
			watch := connect().Watch(ctx, "burst/", clientv3.WithPrefix(), clientv3.WithRev(1))
			watches = append(watches, watch)
		}
	}
	addWatches()
	client := connect()
	inParallel(writerCount, func(writer int) {
		for txn := 0; txn < txnsEach; txn++ {
			puts := make([]clientv3.Op, putsPerTxn)
			for i := range puts {
				key := fmt.Sprintf("burst/%d/%d/%d", writer, txn, i)
				puts[i] = clientv3.OpPut(key, strings.Repeat(".", 1000))
			}
			_, err := client.Txn(ctx).Then(puts...).Commit()
			check(err)
		}
	})
	addWatches()
	_, err := client.Put(ctx, "burst/last", "")
	check(err)
	inParallel(watcherCount, func(number int) {
		expectAllEvents(watches[number])
		fmt.Println("watch", number, "is complete")
	})
	fmt.Println("all watches are complete")
}

func expectAllEvents(watch clientv3.WatchChan) {
	seen := map[string]bool{}
	var revision int64
	for response := range watch {
		check(response.Err())
		for _, event := range response.Events {
			key := string(event.Kv.Key)
			if seen[key] || event.Kv.ModRevision < revision {
				panic("repeated or out of order: " + key)
			}
			seen[key], revision = true, event.Kv.ModRevision
		}
		if len(seen) == eventCount {
			return
		}
	}
	panic("the watch has ended")
}

func holdLeases() {
	client := connect()
	ids := make([]clientv3.LeaseID, leaseCount)
	inParallel(leaseCount, func(number int) {
		lease, err := client.Grant(ctx, ttlSeconds)
		check(err)
		ids[number] = lease.ID
	})
	for ; ; time.Sleep(time.Second) {
		inParallel(leaseCount, func(number int) {
			_, err := client.KeepAliveOnce(ctx, ids[number])
			for err != nil && err != rpctypes.ErrLeaseNotFound {
				time.Sleep(500 * time.Millisecond)
				_, err = client.KeepAliveOnce(ctx, ids[number])
			}
			check(err)
		})
		fmt.Println("renewed")
	}
}

func readInParallel() {
	const keyCount = 3000
	client := connect()
	value := strings.Repeat(".", 10000)
	inParallel(100, func(writer int) {
		for i := writer; i < keyCount; i += 100 {
			_, err := client.Put(ctx, fmt.Sprintf("large/%04d", i), value)
			check(err)
		}
	})
	lease, err := client.Grant(ctx, 60)
	check(err)
	started := time.Now()
	done := make(chan bool, 1)
	go func() {
		inParallel(20, func(int) {
			response, err := client.Get(ctx, "large/", clientv3.WithPrefix())
			check(err)
			for i := 0; i < keyCount; i++ {
				kv := response.Kvs[i]
				if string(kv.Key) != fmt.Sprintf("large/%04d", i) || string(kv.Value) != value {
					panic("wrong key or value: " + string(kv.Key))
				}
			}
		})
		done <- true
	}()
	var slowest time.Duration
	for len(done) == 0 {
		sent := time.Now()
		_, err := client.Put(ctx, "small", "", clientv3.WithLease(lease.ID))
		check(err)
		_, err = client.KeepAliveOnce(ctx, lease.ID)
		check(err)
		if elapsed := time.Since(sent); elapsed > slowest {
			slowest = elapsed
		}
	}
	fmt.Println("all reads took", time.Since(started), "and the slowest put with a renewal", slowest)
}

func autoSync() {
	files := transport.TLSInfo{TrustedCAFile: "ca.pem", CertFile: "cert.pem", KeyFile: "key.pem"}
	tls, err := files.ClientConfig()
	check(err)
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{os.Args[1]}, TLS: tls, AutoSyncInterval: 100 * time.Millisecond,
	})
	check(err)
	for client.Endpoints()[0] == os.Args[1] {
		time.Sleep(10 * time.Millisecond)
	}
	_, err = client.Put(ctx, "synced", "yes")
	check(err)
	for _, url := range client.Endpoints() {
		_, err = client.Status(ctx, url)
		check(err)
		fmt.Println(url)
	}
}
