// Checks Go libraries with their default settings, and redis_exporter. Takes the URLs of two
// fronts.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"reflect"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redis/redis_rate/v10"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

var (
	ctx           = context.Background()
	first, second *redis.Client
)

func main() {
	first = redis.NewClient(must(redis.ParseURL(os.Args[1])))
	second = redis.NewClient(must(redis.ParseURL(os.Args[2])))
	status := 0
	for _, test := range []struct {
		name string
		run  func()
	}{
		{"go-redis", goRedis},
		{"go-redis Watch", goRedisWatch},
		{"redislock", redisLock},
		{"redis_rate", redisRate},
		{"redsync", redSync},
		{"redis_exporter", redisExporter},
	} {
		if err := catch(test.run); err != nil {
			fmt.Printf("FAILED %s: %v\n", test.name, err)
			status = 1
		} else {
			fmt.Println("ok", test.name)
		}
	}
	os.Exit(status)
}

func goRedis() {
	must(first.Set(ctx, "name", "ada", time.Hour).Result())
	expect(must(second.SetNX(ctx, "name", "bob", time.Hour).Result()), false)
	expect(second.Get(ctx, "nothing").Err(), error(redis.Nil))
	must(first.TxPipelined(ctx, func(pipe redis.Pipeliner) error {
		pipe.HSet(ctx, "cart", "tea", 2)
		pipe.ZAdd(ctx, "scores", redis.Z{Score: 2, Member: "ada"})
		pipe.ZAdd(ctx, "scores", redis.Z{Score: 1.5, Member: "bob"})
		pipe.LPush(ctx, "recent", "a", "b", "c")
		return nil
	}))
	must(first.LTrim(ctx, "recent", 0, 1).Result())

	pipe := second.TxPipeline()
	name, cart := pipe.Get(ctx, "name"), pipe.HGetAll(ctx, "cart")
	scores, recent := pipe.ZRangeWithScores(ctx, "scores", 0, -1), pipe.LRange(ctx, "recent", 0, -1)
	must(pipe.Exec(ctx))
	expect(name.Val(), "ada")
	expect(cart.Val(), map[string]string{"tea": "2"})
	expect(scores.Val(), []redis.Z{{Score: 1.5, Member: "bob"}, {Score: 2, Member: "ada"}})
	expect(recent.Val(), []string{"c", "b"})
}

func goRedisWatch() {
	must(first.Set(ctx, "stock", 20, 0).Result())
	sales := race(func(client *redis.Client) (sold bool) {
		sell := func(tx *redis.Tx) error {
			if sold = must(tx.Get(ctx, "stock").Int()) > 0; !sold {
				return nil
			}
			_, err := tx.TxPipelined(ctx, func(pipe redis.Pipeliner) error {
				return pipe.Decr(ctx, "stock").Err()
			})
			return err
		}
		for {
			if err := client.Watch(ctx, sell, "stock"); !errors.Is(err, redis.TxFailedErr) {
				check(err)
				return sold
			}
		}
	})
	expect(sales, 20)
	expect(must(second.Get(ctx, "stock").Int()), 0)
}

func redisLock() {
	held := must(redislock.Obtain(ctx, first, "lock:redislock", time.Hour, nil))
	_, err := redislock.Obtain(ctx, second, "lock:redislock", time.Hour, nil)
	expect(err, redislock.ErrNotObtained)
	check(held.Release(ctx))
	expect(held.Release(ctx), redislock.ErrLockNotHeld)

	useLock(func(client *redis.Client, work func()) {
		retry := &redislock.Options{RetryStrategy: redislock.LinearBackoff(50 * time.Millisecond)}
		lock := must(redislock.Obtain(ctx, client, "lock:redislock", time.Minute, retry))
		work()
		check(lock.Refresh(ctx, time.Hour, nil))
		expect(must(lock.TTL(ctx)) > time.Minute, true)
		check(lock.Release(ctx))
	})
}

func redisRate() {
	// The next request is allowed only after 96 minutes, so none is added during the test.
	limit := redis_rate.Limit{Rate: 15, Burst: 15, Period: 24 * time.Hour}
	allow := func(client *redis.Client) *redis_rate.Result {
		return must(redis_rate.NewLimiter(client).Allow(ctx, "ada", limit))
	}
	expect(race(func(client *redis.Client) bool { return allow(client).Allowed == 1 }), 15)
	expect(allow(first).RetryAfter > 0, true)
	check(redis_rate.NewLimiter(first).Reset(ctx, "ada"))
	expect(allow(second).Allowed, 1)
}

// Each mutex takes one front as its only server, since two fronts are not independent.
func redSync() {
	useLock(func(client *redis.Client, work func()) {
		mutex := redsync.New(goredis.NewPool(client)).NewMutex("lock:redsync")
		// Lock gives up after 32 attempts, which a waiter may lose to the other goroutines.
		err := mutex.Lock()
		for taken := new(redsync.ErrTaken); errors.As(err, &taken); {
			err = mutex.Lock()
		}
		check(err)
		work()
		expect(must(mutex.Extend()), true)
		expect(must(mutex.Unlock()), true)
	})
}

func redisExporter() {
	must(first.FlushDB(ctx).Result())
	must(first.MSet(ctx, "a", 1, "b", 2, "c", 3).Result())
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	address := listener.Addr().String()
	check(listener.Close())
	exporter := exec.Command("redis_exporter",
		"--redis.addr", os.Args[2], "--web.listen-address", address)
	exporter.Stderr = os.Stderr
	check(exporter.Start())
	defer exporter.Wait()
	defer exporter.Process.Kill()

	var before map[string]float64
	eventually(func() {
		before = scrape(address)
		expect(before["redis_up"], 1)
		expect(before[fmt.Sprintf(`redis_db_keys{db="db%d"}`, second.Options().DB)], 3)
	})

	// These connections stay open, and the exporter has one of its own.
	for range 20 {
		connection := second.Conn()
		defer connection.Close()
		expect(must(connection.Get(ctx, "a").Int()), 1)
	}
	after := scrape(address)
	const commands = "redis_commands_processed_total"
	expect(after["redis_connected_clients"] >= 21, true)
	expect(after[commands] >= before[commands]+20, true)
}

// scrape returns the exporter's metrics by their names and labels.
func scrape(address string) map[string]float64 {
	response := must(http.Get("http://" + address + "/metrics"))
	defer response.Body.Close()
	metrics := map[string]float64{}
	for line := range strings.Lines(string(must(io.ReadAll(response.Body)))) {
		if fields := strings.Fields(line); len(fields) == 2 && fields[0] != "#" {
			metrics[fields[0]] = must(strconv.ParseFloat(fields[1], 64))
		}
	}
	return metrics
}

// useLock loses increments unless withLock excludes the other goroutines while it calls work.
func useLock(withLock func(client *redis.Client, work func())) {
	must(first.Set(ctx, "total", 0, 0).Result())
	race(func(client *redis.Client) bool {
		withLock(client, func() {
			total := must(client.Get(ctx, "total").Int())
			must(client.Set(ctx, "total", total+1, 0).Result())
		})
		return true
	})
	expect(must(second.Get(ctx, "total").Int()), 40)
}

// race calls action ten times in each of four goroutines, and counts how often it returns true.
func race(action func(*redis.Client) bool) int {
	var group sync.WaitGroup
	successes, failures := make(chan struct{}, 40), make([]error, 4)
	for number, client := range []*redis.Client{first, second, first, second} {
		group.Go(func() {
			failures[number] = catch(func() {
				for range 10 {
					if action(client) {
						successes <- struct{}{}
					}
				}
			})
		})
	}
	group.Wait()
	check(errors.Join(failures...))
	return len(successes)
}

// eventually repeats attempt until it passes, for at most a minute.
func eventually(attempt func()) {
	deadline := time.Now().Add(time.Minute)
	for err := catch(attempt); err != nil; err = catch(attempt) {
		if time.Now().After(deadline) {
			panic(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// catch turns a panic of action into an error that says where it was raised.
func catch(action func()) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%v\n%s", cause, debug.Stack())
		}
	}()
	action()
	return nil
}

func expect[T any](actual, expected T) {
	if !reflect.DeepEqual(actual, expected) {
		panic(fmt.Sprintf("expected %v, got %v", expected, actual))
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
