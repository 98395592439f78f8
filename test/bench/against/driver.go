// The client process for etcd and for raft's etcd API. It uses etcd's Go client with its default
// settings, and speaks the protocol that driver-process.ts defines. It panics if a call fails.
package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math/rand"
	"os"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const (
	// A fill stays below etcd's limits of 128 operations and 1.5 MiB per transaction.
	maxTxnPuts  = 100
	maxTxnBytes = 200_000
	// The number of keys that a range reads, if the store has that many.
	rangeKeys = 100
	// The number of keys in each page of "pages".
	pageKeys = 500
	// The number of watches that "resume" starts.
	resumedWatches = 300
)

type request struct {
	Call                     string
	Outstanding, Connections int
	Seconds                  float64
}

type result struct {
	Operations int     `json:"operations"`
	Seconds    float64 `json:"seconds"`
	P50Ms      float64 `json:"p50Ms"`
	P99Ms      float64 `json:"p99Ms"`
}

var (
	ctx     = context.Background()
	options struct {
		Endpoints                      []string
		Prefix                         string
		Keys, Versions, Size, Watchers int
	}
	clients []*clientv3.Client
	// The revision that results if each put since `prepare` took effect once.
	expectedRevision int64
	// The revisions of the store before the fill, and after it has written each key once.
	initialRevision, filledRevision int64
	// The number of keys that puts have created, if the store started without keys.
	newKeys uint32
	// The number of watchers of each key.
	watcherCounts = map[string]int{}
	// For each worker, the events of its current put that have not arrived yet.
	pendingEvents []sync.WaitGroup
	// The revision of each key that "update" has last seen, which stands for Kubernetes' cache.
	knownRevisions []int64
)

func main() {
	options.Prefix, options.Versions = "/key/", 1
	check(json.Unmarshal([]byte(os.Args[1]), &options))
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var next request
		check(input.Decode(&next))
		connect(next.Connections)
		handle := map[string]func(request) result{
			"fill": fill, "prepare": prepare, "verify": verify,
			"put": runLoad, "get": runLoad, "range": runLoad, "update": runUpdates,
			"list": repeat(list), "pages": repeat(readOldPages),
			"resume": repeat(resumeWatches), "snapshot": repeat(saveSnapshot),
		}
		check(json.NewEncoder(os.Stdout).Encode(handle[next.Call](next)))
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// Opens connections to the endpoints in turn.
func connect(connections int) {
	for len(clients) < connections {
		endpoint := options.Endpoints[len(clients)%len(options.Endpoints)]
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}})
		check(err)
		clients = append(clients, client)
	}
}

func keyOf(number int) string {
	return fmt.Sprintf("%s%07d", options.Prefix, number)
}

// Returns a random key of the store. If the store started without keys, returns a new one. New keys
// are scattered, because multiplying by an odd number permutes the 32-bit integers.
func nextKey() string {
	if options.Keys > 0 {
		return keyOf(rand.Intn(options.Keys))
	}
	return fmt.Sprintf("%s%010d", options.Prefix, atomic.AddUint32(&newKeys, 1)*0x9e3779b1)
}

// Returns a value that starts with the number of the worker, so that a watcher can notify it.
func valueOf(worker int) string {
	value := make([]byte, options.Size)
	rand.Read(value)
	binary.BigEndian.PutUint32(value, uint32(worker))
	return string(value)
}

// Creates all keys with their history, and then starts the watchers.
func fill(load request) result {
	initialRevision = readRevision(clients[0])
	putAllKeys(load)
	filledRevision = readRevision(clients[0])
	for version := 1; version < options.Versions; version++ {
		putAllKeys(load)
	}
	for i := 0; i < options.Watchers; i++ {
		watch(keyOf(i % options.Keys))
	}
	return result{}
}

func putAllKeys(load request) {
	putsPerTxn := 1 + maxTxnBytes/options.Size
	if putsPerTxn > maxTxnPuts {
		putsPerTxn = maxTxnPuts
	}
	runWorkers(load.Outstanding, func(worker, step int) bool {
		var puts []clientv3.Op
		first := (step*load.Outstanding + worker) * putsPerTxn
		for i := first; i < first+putsPerTxn && i < options.Keys; i++ {
			puts = append(puts, clientv3.OpPut(keyOf(i), valueOf(worker)))
		}
		if len(puts) == 0 {
			return false
		}
		_, err := clients[0].Txn(ctx).Then(puts...).Commit()
		check(err)
		return true
	})
}

func watch(key string, watchOptions ...clientv3.OpOption) {
	responses := clients[0].Watch(ctx, key, append(watchOptions, clientv3.WithCreatedNotify())...)
	created := <-responses
	check(created.Err())
	watcherCounts[key]++
	go func() {
		for response := range responses {
			check(response.Err())
			for _, event := range response.Events {
				pendingEvents[binary.BigEndian.Uint32(event.Kv.Value)].Done()
			}
		}
		panic("the server has ended a watch")
	}()
}

func readRevision(client *clientv3.Client) int64 {
	response, err := client.Get(ctx, keyOf(0))
	check(err)
	return response.Header.Revision
}

func prepare(request) result {
	// A client connects on its first call.
	for _, client := range clients {
		expectedRevision = readRevision(client)
	}
	return result{}
}

func verify(request) result {
	if revision := readRevision(clients[0]); revision != expectedRevision {
		panic(fmt.Sprintf("the store has revision %d instead of %d", revision, expectedRevision))
	}
	return result{}
}

// Puts, gets or lists keys. A put lasts until every watcher of its key has received the event.
func runLoad(load request) result {
	pendingEvents = make([]sync.WaitGroup, load.Outstanding)
	values := make([]string, load.Outstanding)
	for worker := range values {
		values[worker] = valueOf(worker)
	}
	end := time.Now().Add(time.Duration(load.Seconds * float64(time.Second)))
	return runWorkers(load.Outstanding, func(worker, step int) bool {
		if step > 0 && time.Now().After(end) {
			return false
		}
		// A worker changes its connection, so that even a single one uses every endpoint.
		client, key := clients[(worker+step)%load.Connections], nextKey()
		if load.Call == "put" {
			pendingEvents[worker].Add(watcherCounts[key])
			_, err := client.Put(ctx, key, values[worker])
			check(err)
			atomic.AddInt64(&expectedRevision, 1)
			pendingEvents[worker].Wait()
			return true
		}
		if load.Call == "range" {
			response, err := client.Get(ctx, keyOf(0), clientv3.WithRange(keyOf(rangeKeys)))
			check(err)
			if count := len(response.Kvs); count != rangeKeys && count != options.Keys {
				panic(fmt.Sprintf("a range has returned %d keys", count))
			}
			return true
		}
		response, err := client.Get(ctx, key)
		check(err)
		if len(response.Kvs) != 1 || len(response.Kvs[0].Value) != options.Size {
			panic(key + " is missing or has the wrong size")
		}
		return true
	})
}

// Updates keys as Kubernetes does, with a transaction that puts the key if it still has the known
// revision, and otherwise gets it. An update lasts until the one watch on the prefix has its event.
func runUpdates(load request) result {
	if knownRevisions == nil {
		knownRevisions = make([]int64, options.Keys)
		watch(options.Prefix, clientv3.WithPrefix(), clientv3.WithPrevKV())
	}
	pendingEvents = make([]sync.WaitGroup, load.Outstanding)
	values := make([]string, load.Outstanding)
	for worker := range values {
		values[worker] = valueOf(worker)
	}
	end := time.Now().Add(time.Duration(load.Seconds * float64(time.Second)))
	return runWorkers(load.Outstanding, func(worker, step int) bool {
		if step > 0 && time.Now().After(end) {
			return false
		}
		number := rand.Intn(options.Keys)
		key, known := keyOf(number), &knownRevisions[number]
		pendingEvents[worker].Add(1)
		for {
			response, err := clients[0].Txn(ctx).
				If(clientv3.Compare(clientv3.ModRevision(key), "=", atomic.LoadInt64(known))).
				Then(clientv3.OpPut(key, values[worker])).
				Else(clientv3.OpGet(key)).
				Commit()
			check(err)
			if response.Succeeded {
				atomic.StoreInt64(known, response.Header.Revision)
				break
			}
			atomic.StoreInt64(known, response.Responses[0].GetResponseRange().Kvs[0].ModRevision)
		}
		atomic.AddInt64(&expectedRevision, 1)
		pendingEvents[worker].Wait()
		return true
	})
}

// Returns a load that runs a long operation at least once, and again until the time is over.
func repeat(operate func()) func(request) result {
	return func(load request) result {
		end := time.Now().Add(time.Duration(load.Seconds * float64(time.Second)))
		return runWorkers(1, func(_, step int) bool {
			if step > 0 && time.Now().After(end) {
				return false
			}
			operate()
			return true
		})
	}
}

// Reads all keys with one request, as `etcdctl get --prefix` does.
func list() {
	readAllKeys(0, expectedRevision)
}

// Reads all keys in pages, at the revision at which the fill had written each of them once.
func readOldPages() {
	readAllKeys(pageKeys, filledRevision)
}

// Reads and checks all keys at a revision. A `limit` of 0 reads them as one page.
func readAllKeys(limit, revision int64) {
	end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(options.Prefix))
	read := 0
	for more := true; more; {
		page, err := clients[0].Get(ctx, keyOf(read), end, clientv3.WithLimit(limit), clientv3.WithRev(revision))
		check(err)
		if page.Count != int64(options.Keys-read) {
			panic(fmt.Sprintf("the page from %s has the count %d", keyOf(read), page.Count))
		}
		for _, kv := range page.Kvs {
			if string(kv.Key) != keyOf(read) || len(kv.Value) != options.Size || kv.ModRevision > revision {
				panic(keyOf(read) + " is missing, or has the wrong size or revision")
			}
			read++
		}
		more = page.More
	}
	if read != options.Keys {
		panic(fmt.Sprintf("the pages have %d keys instead of %d", read, options.Keys))
	}
}

// Starts watches from the revision before the fill, as a client does after a long disconnection.
// Each has its own range, whose only change is the latest put. Its event proves that the watch has
// caught up.
func resumeWatches() {
	key := fmt.Sprintf("/quiet/%d/", expectedRevision)
	_, err := clients[0].Put(ctx, key, "")
	check(err)
	expectedRevision++
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	runWorkers(resumedWatches, func(worker, step int) bool {
		if step > 0 {
			return false
		}
		end := clientv3.WithRange(fmt.Sprint(key, worker))
		response := <-clients[0].Watch(watching, key, end, clientv3.WithRev(initialRevision))
		check(response.Err())
		if len(response.Events) != 1 || response.Events[0].Kv.ModRevision != expectedRevision {
			panic(fmt.Sprintf("a watch of %s has received %v", key, response.Events))
		}
		return true
	})
}

// Downloads a snapshot with the call of `etcdctl snapshot save`, and checks the hash at its end.
func saveSnapshot() {
	stream, err := clients[0].Snapshot(ctx)
	check(err)
	defer stream.Close()
	file, err := io.ReadAll(stream)
	check(err)
	size := len(file) - sha256.Size
	if size < options.Keys*options.Size {
		panic(fmt.Sprintf("the snapshot has only %d bytes", len(file)))
	}
	if hash := sha256.Sum256(file[:size]); !bytes.Equal(hash[:], file[size:]) {
		panic("the snapshot has the wrong hash")
	}
}

// Calls `operate` in a loop in each worker, until it returns false because no work is left.
func runWorkers(workers int, operate func(worker, step int) bool) result {
	started := time.Now()
	finished := make(chan []float64)
	for worker := 0; worker < workers; worker++ {
		go func(worker int) {
			var latenciesMs []float64
			for sent := time.Now(); operate(worker, len(latenciesMs)); sent = time.Now() {
				latenciesMs = append(latenciesMs, 1000*time.Since(sent).Seconds())
			}
			finished <- latenciesMs
		}(worker)
	}
	var all []float64
	for worker := 0; worker < workers; worker++ {
		all = append(all, <-finished...)
	}
	seconds := time.Since(started).Seconds()
	sort.Float64s(all)
	return result{len(all), seconds, all[len(all)/2], all[len(all)*99/100]}
}
