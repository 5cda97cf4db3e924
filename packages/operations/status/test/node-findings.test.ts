/** Tests which findings are derived from the nodes' conditions and from their kubelets' reports. */
import { readdirSync, writeFileSync } from 'node:fs';
import type { Lease, Node } from '@flotilla/api';
import { formatStarvation, startProcessorMeter } from '@flotilla/api-client/renewal';
import { createManualClock } from '@flotilla/base';
import { createDirectory } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { sortFindings } from '../dist/checks.js';
import { createDiskWriter } from '../dist/disk-writes.js';
import { diskFindings, measureDisks } from '../dist/disks.js';
import { nodeFindings } from '../dist/node-findings.js';
import {
  type DiskReport,
  type NodeReport,
  formatReportRequest,
  isNodeReport,
  parseReportRequest,
} from '../dist/node-report.js';
import { type KubeletAnswer, type SurveyedNode, readStarvation } from '../dist/survey-nodes.js';

const [mebibyte, gibibyte] = [1024 ** 2, 1024 ** 3];
const names = ['a', 'b', 'w'] as const;
const probeOf = { a: '10.244.0.255', b: '10.244.1.255', w: '10.244.2.255' };
const api = { service: '10.96.0.1:443', servers: ['192.0.2.0:6443', '192.0.2.1:6443'] };
const plenty = { available: 1e6, capacity: 1e6, evictsBelow: 0 };
const disk = (available: number, capacity: number, evictsBelow = 0): DiskReport => ({
  path: '/state',
  bytes: { available, capacity, evictsBelow },
  inodes: plenty,
  isReadOnly: false,
});

interface Facts {
  readonly conditions?: Readonly<Record<string, string>>;
  readonly annotations?: Readonly<Record<string, string>>;
  readonly failed?: readonly string[];
  readonly isCordoned?: boolean;
  readonly address?: string;
  readonly hadUpstream?: boolean;
  readonly missingTables?: readonly string[];
  readonly report?: Partial<NodeReport>;
  readonly answer?: KubeletAnswer;
  readonly portProblem?: string;
  readonly notedStarvation?: SurveyedNode['notedStarvation'];
}

function surveyed(name: string, index: number, facts: Facts = {}): SurveyedNode {
  const { conditions, annotations, failed = [], missingTables = [], report, answer, portProblem } = facts;
  const status = {
    addresses: [{ type: 'InternalIP', address: facts.address ?? `192.0.2.${index}` }],
    conditions: Object.entries({ Ready: 'True', ...conditions }).map(([type, value]) => ({
      type,
      status: value,
      message: 'why',
    })),
    nodeInfo: { kubeletVersion: 'v1+flotilla' },
  };
  const node = {
    metadata: { name, annotations },
    spec: { unschedulable: facts.isCordoned, podCIDRs: [`10.244.${index}.0/24`] },
    status,
  };
  const network = {
    type: 'probed',
    failures: failed.map((target) => ({ target, reason: 'no answer' })),
    missingTables,
    hadUpstream: facts.hadUpstream,
  } as const;
  return {
    node: node as unknown as Node,
    answer: answer ?? { type: 'report', report: { disks: [], network, ...report } },
    portProblem,
    notedStarvation: facts.notedStarvation,
  };
}

type Cluster = Partial<Record<(typeof names)[number], Facts>>;
const judge = (cluster: Cluster, type: 'machines' | 'local' = 'machines') =>
  sortFindings(nodeFindings({ nodes: names.map((name, index) => surveyed(name, index, cluster[name])), api }, type));

void t.test('a worker behind NAT that still reports is not called dead if its tunnel does not answer', async (t) => {
  const missW = { failed: [probeOf.w] };
  const w: Facts = { address: '10.244.2.0', answer: { type: 'failed', reason: 'no answer' } };
  const [finding, ...others] = judge({ a: missW, b: missW, w });
  t.match(finding, { subject: 'node/w', cause: /behind NAT/, remedy: /UDP port 10244.*trustedNetwork/ });
  t.strictSame(others, []);
  t.match(judge({ a: missW, b: missW, w: { ...w, conditions: { Ready: 'Unknown' } } }), [{ cause: /is down/ }]);
});

void t.test('nodeFindings reports each fault once, and attributes it to the node that has the fault', async (t) => {
  const failed: KubeletAnswer = { type: 'failed', reason: 'no answer' };
  const missW = { failed: [probeOf.w] };
  const silent = { conditions: { Ready: 'Unknown' }, answer: failed };
  const full = { disks: [disk(0, gibibyte)] };
  const notedStarvation = { periodMs: 10_000, ranMs: 20, waitedMs: 9_000 };
  const waiting = (ranMs: number, waitedMs: number): Cluster => ({
    w: { report: { processor: { periodMs: 10_000, ranMs, waitedMs } } },
  });
  const writes = (reason: string) => ({
    failures: ['/state', '/state/volumes'].map((path) => ({ path, reason })),
    isComplete: true,
  });
  const skewed = (skewMs: number): Cluster => ({
    w: { answer: { type: 'report', report: { disks: [], network: { type: 'none' } }, skewMs } },
  });
  const cases: readonly (readonly [string, Cluster, string])[] = [
    ['all is well', {}, ''],
    ['a write fails', { w: { report: { writes: writes('EIO') } } }, 'disk-failing w'],
    ['a full disk explains a failed write', { w: { report: { ...full, writes: writes('ENOSPC') } } }, 'disk-full w'],
    ['a clock is a little off', skewed(5_000), ''],
    ['a clock is far behind', skewed(-300_000), 'clock-skew w'],
    ['large packets are lost', { w: { failed: [`large ${probeOf.a}`] } }, 'large-packets-lost w'],
    ['a node is offline', { w: { hadUpstream: false, failed: ['node-dns', 'external-dns'] } }, ''],
    [
      'the name servers have died',
      { w: { hadUpstream: true, failed: ['node-dns', 'external-dns'] } },
      'upstream-unreachable w',
    ],
    [
      'only pods resolve nothing external',
      { w: { hadUpstream: true, failed: ['external-dns'] } },
      'upstream-unreachable w',
    ],
    ['pods resolve nothing at all', { w: { hadUpstream: true, failed: ['dns', 'external-dns'] } }, 'dns-unreachable w'],
    ['one node is cordoned', { w: { isCordoned: true } }, ''],
    ['all are', Object.fromEntries(names.map((name) => [name, { isCordoned: true }])), 'node-condition cluster'],
    ['a machine is off', { a: missW, b: missW, w: silent }, 'node-down w'],
    ['a machine has just died', { a: missW, b: missW, w: { answer: failed } }, 'node-down w'],
    ['Flotilla is stopped on a machine', { w: silent }, 'node-silent w'],
    [
      'a full disk has silenced a node',
      { w: { conditions: { Ready: 'Unknown' }, report: full } },
      'disk-full w, node-silent w',
    ],
    ['a runtime is down', { w: { conditions: { Ready: 'False' } } }, 'node-not-ready w'],
    ['a full disk explains DiskPressure', { w: { conditions: { DiskPressure: 'True' }, report: full } }, 'disk-full w'],
    ['DiskPressure lingers', { w: { conditions: { DiskPressure: 'True', PIDPressure: 'False' } } }, 'node-condition w'],
    ['a condition has an odd name', { w: { conditions: { constructor: 'True' } } }, 'node-condition w'],
    ['a node is starved', waiting(200, 4_000), 'node-starved w'],
    [
      'a kubelet is too starved to answer',
      { w: { answer: failed, notedStarvation } },
      'node-starved w, kubelet-unreachable w, not-checked w',
    ],
    ['starvation has silenced a node', { w: { ...silent, notedStarvation } }, 'node-starved w, node-silent w'],
    ['a starved machine has died', { a: missW, b: missW, w: { ...silent, notedStarvation } }, 'node-down w'],
    ['a kubelet is starved no more', { w: { notedStarvation } }, ''],
    ['a node is busy', waiting(2_000, 7_000), ''],
    ['an idle kubelet has waited once', waiting(10, 500), ''],
    ['tables are missing', { w: { missingTables: ['ip x'], failed: ['dns'] } }, 'rules-missing w, dns-unreachable w'],
    ['a repair fails', { w: { annotations: { 'flotilla.dev/proxy-problem': 'nft failed' } } }, 'rules-missing w'],
    ['VXLAN is blocked', { a: missW, b: missW, w: { failed: [probeOf.a, probeOf.b] } }, 'pod-network-blocked w'],
    [
      'a FORWARD chain drops',
      { a: missW, b: missW, w: { failed: [probeOf.a, probeOf.b, api.service, 'forward'] } },
      'forwarding-blocked w',
    ],
    ['an add-on reports good health', { w: { conditions: { GPUHealthy: 'True' } } }, ''],
    ['one pair is cut off', { b: missW }, 'pod-network-blocked b'],
    [
      "a server's API port is blocked",
      { a: { failed: ['192.0.2.1:6443'] }, w: { failed: ['192.0.2.1:6443'] } },
      'api-server-blocked b',
    ],
    [
      'a firewall drops all from pods',
      { w: { failed: ['dns', api.service, ...api.servers] } },
      'api-unreachable w, dns-unreachable w',
    ],
    [
      "a kubelet's port is blocked",
      { w: { answer: failed, portProblem: 'timed out' } },
      'kubelet-unreachable w, not-checked w',
    ],
    ['it is blocked for this server alone', { w: { portProblem: 'timed out' } }, 'kubelet-unreachable w'],
    ['a kubelet is foreign', { w: { answer: { type: 'foreign' } } }, 'not-checked w'],
    ['a kubelet may not be asked', { w: { answer: { type: 'forbidden' } } }, 'not-checked w'],
    [
      'other CNI plugins attach the pods',
      { a: missW, w: { report: { network: { type: 'foreign' } } } },
      'not-checked w',
    ],
    ['the probe has failed', { w: { report: { network: { type: 'failed', reason: 'why' } } } }, 'not-checked w'],
    ['pods use the network of the machine', { w: { report: { network: { type: 'none' } } } }, ''],
  ];
  for (const [title, cluster, expected] of cases) {
    const found = judge(cluster).map(({ code, subject }) => `${code} ${subject.replace('node/', '')}`);
    t.equal(found.join(', '), expected, title);
  }
  t.strictSame(judge({ a: missW, b: missW })[0], {
    code: 'pod-network-blocked',
    subject: 'node/w',
    cause: 'pods on w do not reach pods on a (192.0.2.0), b (192.0.2.1)',
    remedy: 'open UDP port 4789 (VXLAN) between the machines, in both directions',
  });
  t.match(judge({ w: { portProblem: 'timed out' } })[0]?.remedy, 'open TCP port 10250 of 192.0.2.2');
  t.match(judge({ w: silent }, 'local')[0]?.remedy, 'flotilla node start w');
  t.match(judge({ w: { failed: ['dns'] } }, 'local')[0]?.remedy, '`flotilla down`');
});

void t.test("the kubelet's CPU meter reports CPU starvation only for as long as the starvation lasts", async (t) => {
  const [clock, file] = [createManualClock(), `${createDirectory(t)}/schedstat`];
  writeFileSync(file, '0 0 0');
  const meter = startProcessorMeter(clock, file);
  t.teardown(meter.close);
  writeFileSync(file, '40000000 3000000000 9');
  t.equal(formatStarvation(meter.read()), undefined, 'it says nothing in its first seconds');
  await clock.advance(6_000);
  t.equal(formatStarvation(meter.read()), 'period=6000ms ran=40ms waited=3000ms');
  await clock.advance(30_000);
  t.equal(formatStarvation(meter.read()), undefined, 'it forgets a starvation that is over');
});

void t.test(
  "readStarvation accepts the CPU starvation recorded on a node's Lease for five minutes after the Lease was renewed",
  async (t) => {
    const read = (note: string, ageMs: number) => {
      const metadata = { name: 'w', annotations: { 'flotilla.dev/cpu-starvation': note } };
      const lease = { metadata, spec: { renewTime: '1970-01-01T00:00:00.000000Z' } };
      return readStarvation(lease as unknown as Lease, ageMs);
    };
    const note = 'period=12000ms ran=40ms waited=9000ms';
    t.strictSame(read(note, 299_000), { periodMs: 12_000, ranMs: 40, waitedMs: 9_000 });
    t.equal(read(note, 301_000), undefined);
    t.equal(read('period=NaNms', 0), undefined);
  },
);

void t.test(
  "diskFindings warns about low disk space well before the kubelet's eviction threshold is reached",
  async (t) => {
    const cases: readonly (readonly [DiskReport, string])[] = [
      [disk(15 * gibibyte, 100 * gibibyte, 10 * gibibyte), ''],
      [disk(14 * gibibyte, 100 * gibibyte, 10 * gibibyte), 'disk-low'],
      [disk(9 * gibibyte, 100 * gibibyte, 10 * gibibyte), 'disk-full'],
      [disk(2 * gibibyte, 500 * gibibyte, 100 * mebibyte), ''],
      [disk(gibibyte, 500 * gibibyte, 100 * mebibyte), 'disk-low'],
      [disk(31 * mebibyte, gibibyte), 'disk-full'],
      [{ ...disk(gibibyte, gibibyte), inodes: { available: 3, capacity: 1e6, evictsBelow: 0 } }, 'disk-full'],
      [{ ...disk(gibibyte, gibibyte), inodes: { available: 0, capacity: 0, evictsBelow: 0 } }, ''],
      [{ ...disk(gibibyte, gibibyte), isReadOnly: true }, 'disk-read-only'],
    ];
    for (const [report, expected] of cases)
      t.equal(
        diskFindings('w', report)
          .map(({ code }) => code)
          .join(),
        expected,
        JSON.stringify(report),
      );
    t.equal(
      diskFindings('w', disk(900 * mebibyte, 100 * gibibyte, 10 * gibibyte))[0]?.cause,
      'the disk of w at /state is full: 900 MiB of 100.0 GiB are free, and pods are evicted below 10.0 GiB',
    );
  },
);

void t.test(
  'measureDisks reports each file system once, with the highest eviction threshold of its directories',
  async (t) => {
    const [first, second] = [createDirectory(t), createDirectory(t)];
    const disks = await measureDisks([
      { path: `${first}/absent` },
      { path: first },
      { path: second, evictsBelow: () => 7 },
    ]);
    t.equal(disks.length, 1);
    t.hasStrict(disks[0], { path: first, bytes: { evictsBelow: 7 }, isReadOnly: false });
  },
);

void t.test(
  'parseReportRequest drops probe targets that are not IP addresses, and isNodeReport rejects a malformed report',
  async (t) => {
    const request = { servers: [api.service], peers: [probeOf.a], silentPeers: [], hasPolicies: true, timeoutMs: 5 };
    t.strictSame(parseReportRequest(new URLSearchParams(formatReportRequest(request))), request);
    t.strictSame(parseReportRequest(new URLSearchParams('servers=1.1.1.1:65536,a:1&peers=/run/x&timeoutMs=x')), {
      servers: [],
      peers: [],
      silentPeers: [],
      hasPolicies: false,
      timeoutMs: 10_000,
    });
    const good = { disks: [disk(1, 2)], network: { type: 'none' } };
    t.ok(isNodeReport(good));
    const bad = [
      { disks: [null] },
      { disks: [{ path: '/' }] },
      { processor: 1 },
      { writes: {} },
      { network: { type: 'probed' } },
      { network: {} },
    ];
    for (const fields of bad) t.notOk(isNodeReport({ ...good, ...fields }), JSON.stringify(fields));
  },
);

void t.test('the disk writer names a directory that rejects a write, and leaves no file behind', async (t) => {
  const directory = createDirectory(t);
  writeFileSync(`${directory}/file`, '');
  const paths = [directory, `${directory}/absent`, `${directory}/file`].map((path) => ({ path }));
  t.strictSame(await createDiskWriter(createManualClock())(paths, new AbortController().signal), {
    failures: [{ path: `${directory}/file`, reason: 'ENOTDIR: not a directory' }],
    isComplete: true,
  });
  t.strictSame(readdirSync(directory), ['file']);
});

void t.test(
  'the disk writer tolerates a slow flush, reports a hung disk, and never blocks a second thread',
  async (t) => {
    for (const [step, toleratedMs] of [
      ['write', 6_000],
      ['datasync', 59_000],
    ] as const) {
      const clock = createManualClock();
      let opened = 0;
      const file = {
        write: async () => undefined,
        stat: async () => ({ dev: 1 }),
        [step]: () => new Promise(() => undefined),
      };
      const write = createDiskWriter(clock, async () => {
        opened++;
        return file as never;
      });
      const report = () => write([{ path: '/a' }, { path: '/b' }], AbortSignal.abort());
      await report();
      await clock.advance(0);
      await clock.advance(toleratedMs);
      t.strictSame(await report(), { failures: [], isComplete: false });
      await clock.advance(2_000);
      t.match((await report()).failures, [{ path: '/a', reason: 'it has hung' }]);
      t.equal(opened, 1);
    }
  },
);
