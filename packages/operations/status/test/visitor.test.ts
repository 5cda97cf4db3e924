/** Tests how the results of connections, dry runs and conditions are judged, in broken and in unusual healthy states. */
import { X509Certificate } from 'node:crypto';
import { ApiError, type Finding, podGroups, pods } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { create, createReadyNode } from '@flotilla/api-client/test/support/objects';
import { createManualClock, sleep } from '@flotilla/base';
import { makeCertificate } from '@flotilla/base/certificate';
import t, { type Test } from 'tap';
import { judgeRejection } from '../dist/admission.js';
import { mergeReports } from '../dist/checks.js';
import { objectFindings } from '../dist/conditions.js';
import { judgeCertificate } from '../dist/ingress-probes.js';
import { createInventory, takeFairly } from '../dist/inventory.js';
import { checkMistakes, policyPortNotes } from '../dist/mistake-notes.js';
import { findLastingFailure } from '../dist/port-probes.js';
import { planHostPortHops } from '../dist/service-paths.js';
import { judgePlan, planService } from '../dist/services.js';
import { checkWorkloads, workloadFindings } from '../dist/workload-findings.js';

const [nowMs, dayMs] = [Date.parse('2026-06-01'), 86_400_000];
const ago = (seconds: number): string => new Date(nowMs - seconds * 1000).toISOString();
const object = (kind: string, fields: object = {}, metadata: object = {}) =>
  ({
    kind,
    metadata: { namespace: 'shop', name: 'web', uid: kind, creationTimestamp: ago(600), ...metadata },
    ...fields,
  }) as never;
const healthy = /^$/;

function expectFindings(t: Test, cases: readonly (readonly [string, readonly Finding[], RegExp])[]): void {
  for (const [title, findings, expected] of cases)
    t.match(findings.map(({ code, cause }) => `${code}: ${cause}`).join('\n'), expected, title);
}

const labels = { app: 'web' };
const podWith = (container: object) =>
  object(
    'Pod',
    {
      spec: { nodeName: 'a', containers: [container] },
      status: { podIP: '10.244.0.5', conditions: [{ type: 'Ready', status: 'True' }] },
    },
    { labels },
  );
const pod = podWith({ ports: [{ containerPort: 80 }], readinessProbe: {} });
const nodes = ['a', 'b'].map((name, index) =>
  object('Node', { status: { addresses: [{ type: 'InternalIP', address: `192.0.2.${index}` }] } }, { name }),
);

function plan(spec: object, near: object = {}, addresses = ['192.0.2.0', '192.0.2.1']) {
  const status = { loadBalancer: { ingress: addresses.map((ip) => ({ ip, ipMode: 'Proxy' })) } };
  return planService(
    object('Service', { spec: { type: 'LoadBalancer', selector: labels, ports: [{ port: 80 }], ...spec }, status }),
    { pods: [pod], ingresses: [], policies: [], templates: [], ...near },
    { clusterType: 'machines', nodes, nowMs, findWarning: () => undefined },
  );
}

void t.test(
  'a Service is probed only at its own pods and at nodes, whatever addresses a tenant has written',
  async (t) => {
    const atPod = 'a>10.244.0.5:80';
    const cases = [
      [plan({ externalIPs: ['169.254.169.254'] }, {}, ['203.0.113.1']), `${atPod} a>192.0.2.0:80 b>192.0.2.1:80`],
      [plan({ externalTrafficPolicy: 'Local' }), `${atPod} a>192.0.2.0:80 b>192.0.2.0:80`],
      [plan({ loadBalancerSourceRanges: ['203.0.113.0/24'] }), atPod],
      [plan({ selector: undefined }), ''],
      [plan({ type: 'ExternalName', externalName: 'localhost' }), ''],
      [plan({ type: 'ClusterIP' }), ''],
      [plan({ type: 'ClusterIP' }, { pods: [podWith({ ports: [{ containerPort: 80 }] })] }), atPod],
      [
        plan({ type: 'ClusterIP', ports: [{ port: 3306 }] }, { pods: [podWith({ ports: [{ containerPort: 3306 }] })] }),
        '',
      ],
      [plan({ ports: [{ port: 3306 }] }), ''],
      [
        plan({ ports: [{ port: 13_306, targetPort: 3306 }, { port: 80 }] }),
        `${atPod} a>192.0.2.0:80 b>192.0.2.0:80 b>192.0.2.1:80 a>192.0.2.1:80`,
      ],
      [plan({ ports: [{ port: 4000, name: 'tcp-mysql' }] }), ''],
      [
        plan(
          { ports: [{ port: 1, targetPort: 'db' }] },
          { pods: [podWith({ ports: [{ name: 'db', containerPort: 3306 }] })] },
        ),
        '',
      ],
      [plan({ type: 'ClusterIP', ports: [{ port: 3306 }] }), ''],
      [{ hops: planHostPortHops(podWith({ ports: [{ containerPort: 3306, hostPort: 13_306 }] })) }, ''],
      [plan({ ports: [{ port: 53, protocol: 'UDP' }] }), ''],
    ] as const;
    for (const [{ hops }, expected] of cases)
      t.equal(hops.map(({ from, target }) => `${from}>${target}`).join(' '), expected);
  },
);

void t.test('a failing Service is explained by the failed connection that is nearest to its pods', async (t) => {
  const judge = (planned: ReturnType<typeof plan>, failing = /^$/, warning?: string) =>
    judgePlan(
      planned,
      planned.hops.map((hop) => ({
        ...hop,
        isBound: true,
        reason: failing.test(`${hop.type} ${hop.target}`) ? 'refused' : undefined,
      })),
      () => warning,
    ).findings;
  const whileBlocked = (subject: string) =>
    mergeReports([
      { findings: [{ code: 'forwarding-blocked', subject, cause: 'x', remedy: '' }, ...judge(plan({}), /firewall/)] },
    ]).findings;
  const isolated = (ingress: readonly object[]) => ({
    policies: [object('NetworkPolicy', { spec: { policyTypes: ['Ingress'], ingress } })],
  });
  const templates = [object('Deployment', {}, { labels })];
  const internal = plan({ type: 'ClusterIP', ports: [{ port: 81 }, { port: 82 }] });
  expectFindings(t, [
    ['all connections succeed', judge(plan({})), healthy],
    ['scaled to zero', judge(plan({}, { pods: [], templates })), healthy],
    ['an internal Service awaits its pods', judge(plan({ type: 'ClusterIP' }, { pods: [] })), healthy],
    ['an optional internal port is closed', judge(internal, /:82/), healthy],
    [
      'a policy admits certain addresses',
      judge(plan({}, isolated([{ from: [{ ipBlock: {} }] }])), /firewall/),
      healthy,
    ],
    ['a policy admits nobody', judge(plan({}, isolated([])), /firewall/), /^service-failing.*NetworkPolicy web/],
    ['all internal ports are closed', judge(internal, /./), /accepts no connection/],
    [
      'a mistyped selector',
      judge(plan({ type: 'ClusterIP', selector: { app: 'wbe' } }, { templates })),
      /app=wbe matches no pod/,
    ],
    ['an unknown port name', judge(plan({ ports: [{ port: 80, targetPort: 'http' }] })), /no port of that name/],
    ['no address', judge(plan({}, {}, [])), /has no external address/],
    ['the pod refuses', judge(plan({}), /./), /^service-failing.*10.244.0.5:80/],
    ['blocked forwarding explains the port', whileBlocked('node/a'), /^forwarding-blocked: x$/],
    ["another node's forwarding does not", whileBlocked('node/c'), /port-unreachable/],
    ['a firewall', judge(plan({}), /firewall/), /^port-unreachable.*on a from b/],
    [
      'a machine is off',
      judge({ ...plan({}), hops: plan({}).hops.filter(({ from }) => from === 'a') }, /firewall/),
      healthy,
    ],
    ['a program has the port', judge(plan({}), /^$/, 'in use'), /^port-unreachable.*another program on a/],
  ]);
});

void t.test('objectFindings reads the conditions, phase and deletion of any kind', async (t) => {
  const judge = (...objects: never[]) =>
    objectFindings(objects, {
      nowMs,
      draining: new Set(['stopping']),
      findWarning: ({ metadata }) => (metadata.name === 'warned' ? 'why' : undefined),
    });
  const having = (type: string, status: string, reason = '', seconds = 60) => ({
    status: { conditions: [{ type, status, reason, lastTransitionTime: ago(seconds) }] },
  });
  const run = (type: string, seconds: number) =>
    object('Job', having(type, 'True'), {
      creationTimestamp: ago(seconds),
      ownerReferences: [{ kind: 'CronJob', uid: 'CronJob', controller: true }],
    });
  const autoscaler = (reason: string, seconds: number) =>
    object('HorizontalPodAutoscaler', having('ScalingActive', 'False', reason, seconds));
  const deleted = (seconds: number, finalizer: string) => ({
    deletionTimestamp: ago(seconds),
    finalizers: [finalizer],
  });
  const remapped = (ports: readonly object[]) => {
    const served = { type: 'flotilla.dev/Served', status: 'True', message: 'http://127.0.0.1:8080/' };
    const conditions = [served, { type: 'LoadBalancerPortsError', status: 'True' }];
    return object('Service', { spec: { ports }, status: { conditions } });
  };
  const pending = { status: { phase: 'Pending' } };
  expectFindings(t, [
    ['a port is served at another address', judge(remapped([{}])), healthy],
    ['a second port is not served', judge(remapped([{}, {}])), /LoadBalancerPortsError/],
    ['a stalled rollout', judge(object('Deployment', having('Progressing', 'False'))), /Progressing=False/],
    ['scaling up', judge(object('Deployment', having('Available', 'False', 'MinimumReplicasUnavailable'))), healthy],
    ['a dead APIService', judge(object('APIService', having('Available', 'False'))), /^extension-failing/],
    ['a strict budget', judge(object('PodDisruptionBudget', having('DisruptionAllowed', 'False'))), healthy],
    ['the last run failed', judge(object('CronJob'), run('Complete', 200), run('Failed', 100)), /Failed=True/],
    ['an earlier run failed', judge(object('CronJob'), run('Failed', 200), run('Complete', 100)), healthy],
    ['a suspended CronJob', judge(object('CronJob', { spec: { suspend: true } }), run('Failed', 100)), healthy],
    ['a Job is rejected', judge(object('CronJob', {}, { name: 'warned' })), /can't start its Job: why/],
    ['a Job failed long ago', judge(object('Job', having('Failed', 'True', '', 100_000))), healthy],
    ['no metrics yet', judge(autoscaler('FailedGetResourceMetric', 60)), healthy],
    ['no metrics for long', judge(autoscaler('FailedGetResourceMetric', 600)), /ScalingActive=False/],
    ['an autoscaler at zero', judge(autoscaler('ScalingDisabled', 600)), healthy],
    ['a claim awaits its first pod', judge(object('PersistentVolumeClaim', pending)), healthy],
    ['a claim gets no volume', judge(object('PersistentVolumeClaim', pending, { name: 'warned' })), /is pending: why/],
    [
      'a deleted claim in use',
      judge(object('PersistentVolumeClaim', {}, deleted(5, 'kubernetes.io/pvc-protection'))),
      /has been deleted/,
    ],
    ['a stuck deletion', judge(object('Service', {}, deleted(60, 'a/b'))), /finalizer a\/b/],
    [
      'a long grace period',
      judge(object('Namespace', {}, { ...deleted(60, 'a/b'), namespace: undefined, name: 'stopping' })),
      healthy,
    ],
  ]);
});

void t.test('a rejected dry run is a finding only if a webhook fails or a real workload is affected', async (t) => {
  const judge = (code: number, message: string, workload?: never) =>
    judgeRejection(new ApiError({ code, message } as never), workload).findings;
  expectFindings(t, [
    ['a dead webhook', judge(500, 'failed calling webhook "x"'), /^extension-failing.*"x"/],
    ['a policy rejects the plain pod', judge(403, 'no team label'), healthy],
    ['a full quota', judge(403, 'exceeded quota: q', object('Deployment')), healthy],
    [
      'a stricter policy',
      judge(403, 'pods "web-x" is forbidden: violates PodSecurity', object('Deployment')),
      /^pods-rejected.*pods: violates/,
    ],
  ]);
  t.throws(() => judge(429, 'too many requests'), { message: 'too many requests' });
});

void t.test('judgeCertificate checks the dates and the host, and accepts a short lifetime', async (t) => {
  const cases = [
    [-1, 1, 'a.test', healthy],
    [-88, 2, 'a.test', /^expires/],
    [-9, -1, 'a.test', /^expired/],
    [1, 9, 'a.test', /not valid before/],
    [-1, 90, 'b.test', /only for DNS:b.test/],
  ] as const;
  for (const [from, to, host, expected] of cases) {
    const { certificate } = await makeCertificate({
      subject: { commonName: host },
      purpose: { type: 'self-signed-server', hosts: [host] },
      notBefore: new Date(nowMs + from * dayMs),
      notAfter: new Date(nowMs + to * dayMs),
    });
    t.match(judgeCertificate(new X509Certificate(certificate), 'a.test', nowMs) ?? '', expected);
  }
});

void t.test('a probe that is slow, fails briefly or starts too late raises no alarm', async (t) => {
  const run = async ({ takesMs = 1, failures = 0, leftMs = 12_000 }) => {
    const clock = createManualClock();
    let attempts = 0;
    const attempt = async (signal: AbortSignal) => {
      await sleep(clock, takesMs, signal);
      signal.throwIfAborted();
      return attempts++ < failures ? 'refused' : undefined;
    };
    const result = findLastingFailure(attempt, { clock, probesEndMs: clock.monotonicMs() + leftMs }).catch(
      () => 'not checked',
    );
    for (let step = 0; step < 130; step++) await clock.advance(100);
    return result;
  };
  t.equal(await run({ takesMs: 11_000 }), undefined);
  t.equal(await run({ failures: 3 }), undefined);
  t.equal(await run({ takesMs: 2_000, leftMs: 1_000 }), 'not checked');
  t.equal(await run({ failures: 99 }), 'refused');
  t.equal(await run({ takesMs: 60_000 }), 'no answer');
});

void t.test("one namespace can't use up the limit on probes", async (t) => {
  t.strictSame(
    takeFairly(['a', 'a', 'a', 'b'], 3, (namespace) => object('Service', {}, { namespace })),
    ['a', 'b', 'a'],
  );
});

void t.test("a pod whose binding is denied is explained by the scheduler's Event", async (t) => {
  const pending = object('Pod', { spec: { containers: [] }, status: { phase: 'Pending' } });
  const [finding] = workloadFindings([], [pending], nowMs, {
    findWarning: (_, reasons) => (reasons.test('FailedScheduling') ? 'denied' : undefined),
  });
  t.match(finding?.cause, 'is Pending (denied)');
});

void t.test('a pod that the scheduler holds back is explained by what it waits for', async (t) => {
  const api = createMemoryServer().client();
  await createReadyNode(api, 'a');
  await create(api, podGroups, {
    metadata: { namespace: 'default', name: 'gang' },
    spec: { schedulingPolicy: { gang: { minCount: 2 } } },
  });
  const specs = {
    a: { resourceClaims: [{ name: 'gpu', resourceClaimName: 'my-gpu' }] },
    b: { schedulingGroup: { podGroupName: 'gang' } },
    c: { schedulingGroup: { podGroupName: 'absent' } },
    d: { schedulerName: 'other' },
  };
  for (const [name, spec] of Object.entries(specs))
    await create(api, pods, {
      metadata: { namespace: 'default', name },
      spec: { containers: [{ name, image: name }], ...spec },
    });
  const { signal } = new AbortController();
  const clock = { wallMs: () => Date.now() + dayMs };
  const { findings } = await checkWorkloads({ ...createInventory(api, signal), api, signal, clock } as never);
  t.match(
    findings.map(({ cause }) => cause),
    [/my-gpu/, /gang waits until 2 pods/, /absent does not exist/, /it waits for other/],
  );
});

void t.test("a Job that blocks its CronJob, and a StatefulSet's missing Service, are noted", async (t) => {
  const cronJob = (schedule: string, concurrencyPolicy = 'Forbid') =>
    object('CronJob', { spec: { schedule, concurrencyPolicy }, status: { active: [{ uid: 'Job' }] } });
  const set = (serviceName: string) => object('StatefulSet', { spec: { serviceName } });
  const cases = [
    [cronJob('* * * * *'), /skips every run until its Job web ends, which started 10m ago/],
    [cronJob('* * * * *', 'Allow'), healthy],
    [cronJob('*/5 * * * *'), healthy],
    [cronJob('@daily'), healthy],
    [set('wbe'), /its Service wbe does not exist/],
    [set('web'), healthy],
    [set(''), healthy],
  ] as const;
  for (const [subject, expected] of cases) {
    const all = [subject, object('Job'), object('Service')];
    const { notes = [] } = await checkMistakes({
      list: (type) => Promise.resolve(all.filter(({ kind }) => kind === type.kind)),
      clock: { wallMs: () => nowMs } as never,
    });
    t.match(notes.join(), expected);
  }
});

void t.test("a policy for a Service's port is noted unless a rule allows the target port", async (t) => {
  const note = (...ingress: readonly object[]) =>
    policyPortNotes(
      object('Service', { spec: { ports: [{ port: 80, targetPort: 8080 }] } }),
      podWith({ ports: [{ name: 'http', containerPort: 8080, protocol: 'TCP' }] }),
      [object('NetworkPolicy', { spec: { ingress } })],
    ).join();
  const mistaken = { ports: [{ port: 80 }] };
  t.match(note(mistaken), /allows port 80 .* target port 8080/);
  t.equal(note(), '');
  for (const ports of [[], [{}], [{ port: 8080 }], [{ port: 'http' }], [{ port: 8000, endPort: 9000 }]])
    t.equal(note(mistaken, { ports }), '');
});
