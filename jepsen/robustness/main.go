// Command robustness sends the traffic of etcd's robustness suite to a running cluster, and validates the history with
// that suite's checkers: Porcupine for linearizability, the watch guarantees, and reads of old revisions.
//
//	robustness TRAFFIC ENDPOINTS VISUALIZATION
//
// `jepsen robustness` starts it, injects the faults, and talks to it with a line-based protocol:
//
//	<- started       the traffic is running
//	-> stop
//	<- stopped       the last request was acknowledged, and every member's watch has seen it
//	-> PATH,PATH,..  what the members have persisted; see persistedRequests
//	<- a summary
//
// It exits with 0 only if every checker ran and passed, and then rejected corrupted copies of the same history.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
)

var traffics = map[string]traffic.Traffic{
	"put":           traffic.EtcdPut,
	"delete":        traffic.EtcdDelete,
	"lease":         traffic.EtcdPutDeleteLease,
	"kubernetes":    traffic.Kubernetes,
	"create-delete": traffic.KubernetesCreateDelete,
}

// How long the last request, and the watches that wait for it, may take.
const finishTimeout = time.Minute

func main() {
	if len(os.Args) != 4 || traffics[os.Args[1]] == nil {
		fmt.Println("usage: robustness TRAFFIC ENDPOINTS VISUALIZATION")
		os.Exit(2)
	}
	if err := run(traffics[os.Args[1]], strings.Split(os.Args[2], ","), os.Args[3]); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

func run(kind traffic.Traffic, endpoints []string, visualization string) error {
	logger, err := zap.NewDevelopment()
	if err != nil {
		return err
	}
	input := bufio.NewScanner(os.Stdin)
	start := time.Now()
	reports, err := record(logger, kind, endpoints, start, func() {
		fmt.Println("started")
		input.Scan()
	})
	if err != nil {
		return fmt.Errorf("cannot record a history: %w", err)
	}
	duration := time.Since(start)
	fmt.Println("stopped")
	if !input.Scan() {
		return errors.New("the members' log paths were not provided")
	}
	persisted, err := persistedRequests(logger, strings.Split(input.Text(), ","))
	if err != nil {
		return fmt.Errorf("cannot read the members' logs: %w", err)
	}
	history := history{validate.Config{ExpectRevisionUnique: kind.ExpectUniqueRevision()}, reports, persisted}
	result := history.validate(logger)
	if err := requireSuccess(result); err != nil {
		if result.Linearization.Status == validate.Failure {
			// Visualize skips results that carry an error.
			result.Linearization.Result = validate.Result{}
			err = errors.Join(err, result.Linearization.Visualize(logger, visualization))
		}
		return err
	}
	if err := history.requireCorruptedCopiesFail(); err != nil {
		return err
	}
	requests, watches := traffic.CalculateStats(reports, 0, duration), traffic.CalculateWatchStats(reports, 0, duration)
	fmt.Printf("%d requests succeeded, %d failed, %d persisted; %d watches with %d events\n",
		requests.Successes, requests.Failures, len(persisted), watches.Requests, watches.Events)
	return nil
}

// record sends traffic until wait returns.
func record(logger *zap.Logger, kind traffic.Traffic, endpoints []string, start time.Time, wait func()) ([]report.ClientReport, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	ids := identity.NewIDProvider()
	clients, watchers := client.NewSet(ids, start), client.NewSet(ids, start)
	if err := traffic.CheckEmptyDatabaseAtStart(ctx, logger, endpoints, clients); err != nil {
		return nil, err
	}
	lastRevision, watched := make(chan int64, 1), make(chan error, 1)
	go func() {
		watched <- client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: logger, Endpoints: endpoints, MaxRevisionChan: lastRevision, ClientSet: watchers,
		})
	}()

	var running sync.WaitGroup
	profile, finish := traffic.KeyValueMedium, make(chan struct{})
	limiter := rate.NewLimiter(rate.Limit(profile.MaximalQPS), int(profile.MaximalQPS))
	keys, storage := traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()
	err := errors.Join(
		traffic.SimulateKeyValueTraffic(ctx, &running, &profile, endpoints, clients, kind, traffic.RunTrafficLoopParam{
			QPSLimiter: limiter, IDs: ids, LeaseIDStorage: identity.NewLeaseIDStorage(), KeyStore: keys, Storage: storage, Finish: finish,
			NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(profile.MaxNonUniqueRequestConcurrency),
		}),
		traffic.SimulateWatchTraffic(ctx, &running, &traffic.WatchDefault, endpoints, clients, kind, traffic.RunWatchLoopParam{
			Config: traffic.WatchDefault, QPSLimiter: limiter, KeyStore: keys, Storage: storage, Finish: finish, Logger: logger,
		}),
		traffic.SimulateCompactionTraffic(ctx, &running, &traffic.CompactionDefault, endpoints, clients, kind, traffic.RunCompactLoopParam{
			Period: traffic.CompactionDefault.Period, Finish: finish,
		}),
	)
	if err != nil {
		return nil, err
	}
	wait()
	close(finish)
	running.Wait()

	// The checkers need a last request that succeeded.
	defer time.AfterFunc(finishTimeout, cancel).Stop()
	last, err := clients.NewClient(endpoints)
	if err != nil {
		return nil, err
	}
	if _, err := last.Put(ctx, "tombstone", "true"); err != nil {
		return nil, fmt.Errorf("the last request failed: %w", err)
	}
	lastRevision <- report.OperationsMaxRevision(clients.Reports())
	select {
	case err = <-watched:
	case <-ctx.Done():
		err = errors.New("a watch did not reach the last revision")
	}
	if err != nil {
		return nil, err
	}
	return slices.Concat(clients.Reports(), watchers.Reports()), nil
}
