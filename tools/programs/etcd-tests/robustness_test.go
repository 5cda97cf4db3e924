// Records one history with the traffic of etcd's robustness tests, and checks it with their validator.
//
// etcd's own driver needs hooks inside etcd and reads etcd's files. Here, test/conformance/etcd/official/history.ts
// runs the members, injects the fault and reads the logs. It is the parent process, and the two exchange lines of JSON.
package robustness

import (
	"context"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"
)

var (
	endpoints   = flag.String("endpoints", "", "The members' client URLs, separated by commas")
	trafficName = flag.String("traffic", "", "The name of the traffic")
	keepIn      = flag.String("keep-in", "", "The directory that receives the history if the test fails")
)

type scenario struct {
	traffic traffic.Traffic
	rate    *traffic.KeyValue
}

// The four kinds of traffic of etcd's exploratory tests, under their names there.
var scenarios = map[string]scenario{
	"EtcdHighTraffic":         {traffic.EtcdPut, &traffic.KeyValueHigh},
	"EtcdTrafficDeleteLeases": {traffic.EtcdPutDeleteLease, &traffic.KeyValueMedium},
	"KubernetesHighTraffic":   {traffic.Kubernetes, &traffic.KeyValueHigh},
	"KubernetesLowTraffic":    {traffic.Kubernetes, &traffic.KeyValueMedium},
}

const (
	// The traffic runs for this long, and for this many revisions, both before and after the fault.
	calmTime      = time.Second
	calmRevisions = 60
	// The time after which the store counts as stuck, or the validation as undecided.
	patience = 5 * time.Minute
)

// The parent reads requests from descriptor 3, and answers each on the standard input.
var (
	toParent   = json.NewEncoder(os.NewFile(3, "parent"))
	fromParent = json.NewDecoder(os.Stdin)
)

func askParent(request map[string]any, answer any) error {
	if err := toParent.Encode(request); err != nil {
		return err
	}
	return fromParent.Decode(answer)
}

func TestHistory(t *testing.T) {
	s, isKnown := scenarios[*trafficName]
	require.Truef(t, isKnown, "unknown traffic %q", *trafficName)
	lg := zaptest.NewLogger(t)
	cluster := describeCluster(t)
	reports := recordHistory(t, lg, cluster, s)
	assert.NoError(t, client.CheckEndOfTestHashKV(t.Context(), cluster))

	directories := fetchLogs(t)
	requests, err := report.PersistedRequests(lg, directories)
	require.NoError(t, err)
	config := validate.Config{ExpectRevisionUnique: s.traffic.ExpectUniqueRevision()}
	result := validate.ValidateAndReturnVisualize(lg, config, reports, requests, patience)
	assert.NoError(t, result.Assumptions.Error())
	checks := map[string]validate.Result{
		"linearization": result.Linearization.Result,
		"watch":         result.Watch,
		"serializable":  result.Serializable,
	}
	for name, check := range checks {
		// The validator's own verdict also accepts a check that it has skipped.
		assert.Equalf(t, validate.Success, check.Status, "%s: %s", name, check.Message)
	}
	require.NoError(t, toParent.Encode(map[string]any{"kind": "verdict", "checks": checks, "sizes": measure(reports)}))
	if t.Failed() {
		keepHistory(t, lg, directories, reports, config)
	}
}

// describeCluster returns the running members in the type that the traffic takes, which only reads their URLs.
func describeCluster(t *testing.T) *e2e.EtcdProcessCluster {
	cluster := &e2e.EtcdProcessCluster{}
	for url := range strings.SplitSeq(*endpoints, ",") {
		member, err := e2e.NewEtcdServerProcess(t, &e2e.EtcdServerProcessConfig{ClientURL: url, ExecPath: os.Args[0], KeepDataDir: true})
		require.NoError(t, err)
		cluster.Procs = append(cluster.Procs, member)
	}
	return cluster
}

// recordHistory runs the traffic across one fault, while a further client of each member watches all keys.
func recordHistory(t *testing.T, lg *zap.Logger, cluster *e2e.EtcdProcessCluster, s scenario) []report.ClientReport {
	start, ids := time.Now(), identity.NewIDProvider()
	callers, watchers := client.NewSet(ids, start), client.NewSet(ids, start)
	defer callers.Close()
	defer watchers.Close()
	injected, lastRevision := make(chan report.FailpointInjection, 1), make(chan int64, 1)

	var group errgroup.Group
	group.Go(func() error {
		defer close(injected)
		assert.NoError(t, awaitWrites(t.Context(), cluster), "before the fault")
		fault := report.FailpointInjection{Start: time.Since(start)}
		if err := askParent(map[string]any{"kind": "fault"}, &fault.Name); err != nil {
			return err
		}
		fault.End = time.Since(start)
		assert.NoError(t, awaitWrites(t.Context(), cluster), "after the fault")
		injected <- fault
		return nil
	})
	group.Go(func() error {
		return client.CollectClusterWatchEvents(t.Context(), client.CollectClusterWatchEventsParam{
			Lg: lg, Endpoints: cluster.EndpointsGRPC(), MaxRevisionChan: lastRevision, ClientSet: watchers,
		})
	})
	profile := traffic.Profile{KeyValue: s.rate, Watch: &traffic.WatchDefault, Compaction: &traffic.CompactionDefault}
	calls := traffic.SimulateTraffic(t.Context(), t, lg, cluster, profile, s.traffic, injected, callers)
	lastRevision <- report.OperationsMaxRevision(calls)
	assert.NoError(t, group.Wait())
	return slices.Concat(calls, watchers.Reports())
}

// awaitWrites returns when both calmTime and calmRevisions have passed.
func awaitWrites(ctx context.Context, cluster *e2e.EtcdProcessCluster) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	calm := time.After(calmTime)
	c, err := clientv3.New(clientv3.Config{Endpoints: cluster.EndpointsGRPC(), Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer c.Close()
	now, err := c.Get(ctx, "any")
	if err != nil {
		return err
	}
	<-c.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(now.Header.Revision+calmRevisions))
	<-calm
	return ctx.Err()
}

type memberLog struct {
	Commit  uint64
	Entries []struct {
		Index, Term uint64
		// The entry's type in Flotilla's log, and its request in etcd's protobuf.
		Type string
		Body []byte
	}
}

// fetchLogs rewrites each member's Raft log as an etcd data directory, so that etcd's own code compares the logs and
// interprets their requests.
func fetchLogs(t *testing.T) (directories []string) {
	var logs []memberLog
	require.NoError(t, askParent(map[string]any{"kind": "logs"}, &logs))
	wal.SegmentSizeBytes = 1 << 20
	for _, log := range logs {
		var entries []*raftpb.Entry
		for _, entry := range log.Entries {
			entries = append(entries, &raftpb.Entry{Index: &entry.Index, Term: &entry.Term, Data: encodeRequest(t, entry.Type, entry.Body)})
		}
		directory := t.TempDir()
		file, err := wal.Create(zap.NewNop(), datadir.ToWALDir(directory), nil)
		require.NoError(t, err)
		require.NoError(t, file.Save(&raftpb.HardState{Commit: &log.Commit}, entries))
		require.NoError(t, file.Close())
		directories = append(directories, directory)
	}
	return directories
}

// encodeRequest returns the data of etcd's entry for the same request, or nil if etcd's model has no use for it.
func encodeRequest(t *testing.T, entryType string, body []byte) []byte {
	var request pb.InternalRaftRequest
	switch entryType {
	case "put":
		request.Put = decode(t, body, &pb.PutRequest{})
	case "deleteRange":
		request.DeleteRange = decode(t, body, &pb.DeleteRangeRequest{})
	case "txn":
		request.Txn = decode(t, body, &pb.TxnRequest{})
	case "compact":
		request.Compaction = decode(t, body, &pb.CompactionRequest{})
	case "leaseGrant":
		request.LeaseGrant = decode(t, body, &pb.LeaseGrantRequest{})
	case "leaseRevoke":
		request.LeaseRevoke = decode(t, body, &pb.LeaseRevokeRequest{})
	case "raft", "memberAttributes", "leaseCheckpoint":
		return nil
	default:
		t.Fatalf("the log has an unexpected entry of type %q", entryType)
	}
	data, err := proto.Marshal(&request)
	require.NoError(t, err)
	return data
}

func decode[M proto.Message](t *testing.T, body []byte, message M) M {
	require.NoError(t, proto.Unmarshal(body, message))
	return message
}

// measure counts what the three checks have judged.
func measure(reports []report.ClientReport) map[string]int {
	sizes := map[string]int{"calls": 0, "events": 0, "pastReads": 0}
	for _, r := range reports {
		sizes["events"] += r.WatchEventCount()
		for _, operation := range r.KeyValue {
			if operation.Output.(model.MaybeEtcdResponse).Error != "" {
				continue
			}
			sizes["calls"]++
			if request := operation.Input.(model.EtcdRequest); request.Type == model.Range && request.Range.Revision != 0 {
				sizes["pastReads"]++
			}
		}
	}
	return sizes
}

// keepHistory saves the history in the layout of etcd's reports.
func keepHistory(t *testing.T, lg *zap.Logger, directories []string, reports []report.ClientReport, config validate.Config) {
	servers := map[string]string{}
	for i, directory := range directories {
		servers[strconv.Itoa(i+1)] = directory
	}
	saved, err := report.NewTestReport(lg, filepath.Join(*keepIn, "report"), servers, &report.TrafficDetail{ExpectUniqueRevision: config.ExpectRevisionUnique})
	require.NoError(t, err)
	saved.SetClientReports(reports)
	require.NoError(t, saved.SaveEtcdData())
}
