/**
 * Tests the VerticalPodAutoscaler CustomResourceDefinition and the capacity add-on's two admission policies against a
 * real API server.
 */
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import type { Pod } from '@flotilla/api';
import { startCluster } from '@flotilla/apiserver/test/support/cluster';
import { autoscalerDefinition, batchBinding, batchPolicy, sizingBinding, sizingPolicy } from '@flotilla/capacity';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();
const autoscalers = '/apis/autoscaling.k8s.io/v1/namespaces/default/verticalpodautoscalers';
const autoscaler = (name: string, spec: object | undefined) => ({
  apiVersion: 'autoscaling.k8s.io/v1',
  kind: 'VerticalPodAutoscaler',
  metadata: { name },
  spec,
});
const targetRef = { kind: 'Deployment', name: 'web' };
const policies = (...containerPolicies: readonly object[]) => ({ resourcePolicy: { containerPolicies } });

async function install(path: string, object: object): Promise<void> {
  const { code, text } = await client.create(path, object);
  if (code !== 201) throw new Error(text);
}

function createPod(resources: object, spec: object = {}, metadata: object = {}) {
  const containers = [{ name: 'main', image: 'i', resources }];
  return client.create('/api/v1/namespaces/default/pods?dryRun=All', {
    metadata: { name: 'a', ...metadata },
    spec: { containers, ...spec },
  });
}

t.before(async () => {
  const admission = '/apis/admissionregistration.k8s.io/v1';
  await client.create('/api/v1/namespaces/default/serviceaccounts', { metadata: { name: 'default' } });
  await install(`${admission}/validatingadmissionpolicies`, batchPolicy);
  await install(`${admission}/validatingadmissionpolicybindings`, batchBinding);
  await install(`${admission}/mutatingadmissionpolicies`, sizingPolicy);
  await install(`${admission}/mutatingadmissionpolicybindings`, sizingBinding);
  await install('/apis/apiextensions.k8s.io/v1/customresourcedefinitions', autoscalerDefinition);
  for (const value of [8999, 9000])
    await install('/apis/scheduling.k8s.io/v1/priorityclasses', { metadata: { name: `p${value}` }, value });
  await until(async () => (await client.get(autoscalers)).code !== 404);
});

t.test(
  'admission rejects a batch pod that lacks a batch-cpu or batch-memory limit, asks for regular cpu or memory, or has a priority of 9000 or more',
  async (t) => {
    const [cpu, memory] = ['kubernetes.io/batch-cpu', 'kubernetes.io/batch-memory'];
    const limits = { [cpu]: '500', [memory]: '1Gi' };
    const incomplete = `each container of a batch pod must have positive limits for ${cpu} and ${memory}, and any requests for them must equal the limits`;
    const ordinary =
      "a batch pod must not have requests or limits of cpu or memory, not even from a LimitRange's defaults";
    const cases: readonly (readonly [string, resources: object, spec: object, message?: string])[] = [
      ['an ordinary pod', { requests: { cpu: '1' } }, {}],
      ['a batch pod', { limits }, { priorityClassName: 'p8999' }],
      ['only one resource', { limits: { [memory]: '1Gi' } }, {}, incomplete],
      ['a limit of zero', { limits: { ...limits, [cpu]: '0' } }, {}, incomplete],
      ['a lower request', { limits, requests: { [cpu]: '1' } }, {}, incomplete],
      ['an init container without limits', { limits }, { initContainers: [{ name: 'init', image: 'i' }] }, incomplete],
      [
        'millicores with a suffix',
        { limits: { ...limits, [cpu]: '500m' } },
        {},
        `${cpu} is measured in millicores: half a core is 500, not 500m`,
      ],
      ['ordinary memory too', { limits: { ...limits, memory: '1Gi' } }, {}, ordinary],
      ['pod-level resources', { limits }, { resources: { limits: { cpu: '1' } } }, ordinary],
      [
        'a production priority',
        { limits },
        { priorityClassName: 'p9000' },
        'batch resources can be taken back at any time, so a production pod (priority 9000 or more) must request cpu and memory',
      ],
    ];
    for (const [title, resources, spec, message] of cases) {
      const { code, json } = await createPod(resources, spec);
      t.equal(code === 201 ? undefined : json.message.replace(/^.* denied request: /, ''), message, title);
    }
  },
);

t.test(
  'the sizing admission policy gives a new pod the recommended requests and scales its limits in proportion',
  async (t) => {
    const target = { cpu: '200m', memory: '300Mi' };
    const specs = {
      web: { targetRef },
      report: { targetRef: { kind: 'CronJob', name: 'report' } },
      off: { targetRef: { kind: 'DaemonSet', name: 'off' }, updatePolicy: { updateMode: 'Off' } },
      capped: {
        targetRef: { kind: 'DaemonSet', name: 'capped' },
        ...policies({ containerName: '*', controlledValues: 'RequestsOnly' }),
      },
    };
    const conditions = [{ type: 'RecommendationProvided', status: 'True' }];
    for (const [name, spec] of Object.entries(specs)) {
      await install(autoscalers, autoscaler(name, spec));
      await client.patch(`${autoscalers}/${name}/status`, {
        status: { conditions, recommendation: { containerRecommendations: [{ containerName: 'main', target }] } },
      });
    }
    const given = { requests: { cpu: '100m', memory: '100Mi' }, limits: { cpu: '150m', memory: '200Mi' } };
    const cases = [
      ['ReplicaSet', 'web-abc', given, { requests: target, limits: { cpu: '300m', memory: '600Mi' } }],
      ['Job', 'report-29453760', { requests: given.requests }, { requests: target }],
      ['DaemonSet', 'capped', given, { requests: given.limits, limits: given.limits }],
      ['DaemonSet', 'off', given, given],
      ['ReplicaSet', 'web-other', given, given],
      ['Job', 'report-1', given, given],
    ] as const;
    for (const [kind, name, resources, sized] of cases) {
      const ownerReferences = [{ apiVersion: 'apps/v1', kind, name, uid: 'a', controller: true }];
      const { text } = await createPod(resources, {}, { ownerReferences, labels: { 'pod-template-hash': 'abc' } });
      t.strictSame((JSON.parse(text) as Pod).spec.containers[0]?.resources, sized, `${kind} ${name}`);
    }

    const table = await client.send(`${autoscalers}/off`, {
      headers: { accept: 'application/json;as=Table;v=v1;g=meta.k8s.io' },
    });
    const { columnDefinitions } = JSON.parse(table.text) as { columnDefinitions: { name: string }[] };
    t.strictSame(
      columnDefinitions.map(({ name }) => name),
      ['Name', 'Mode', 'CPU', 'Mem', 'Provided', 'Age'],
    );
    t.match(table.json.rows[0]?.cells, ['off', 'Off', '200m', '300Mi', 'True', /^\d+s$/]);
    t.match((await client.get('/apis/autoscaling.k8s.io/v1')).json, {
      resources: [{ singularName: 'verticalpodautoscaler', shortNames: ['vpa'] }],
    });
    t.match(
      (await client.patch(`${autoscalers}/web`, { spec: { targetRef: { name: 'other' } } })).json.message,
      /the usage history belongs to the old target/,
    );
    const nameless = await client.patch(`${autoscalers}/web/status`, {
      status: { recommendation: { containerRecommendations: [{}] } },
    });
    t.match(
      nameless.json.details.causes
        .map(({ field }) => field)
        .toSorted()
        .join(),
      /\[0]\.containerName.*\[0]\.target/,
    );
  },
);

t.test(
  "the VerticalPodAutoscaler CRD accepts upstream's fields and names the invalid field when it rejects a spec",
  async (t) => {
    const create = (spec: object | undefined) =>
      client.create(`${autoscalers}?dryRun=All&fieldValidation=Strict`, autoscaler('new', spec));
    const policy = (fields: object) => ({ targetRef, ...policies({ containerName: 'a', ...fields }) });
    const amounts = { minAllowed: { cpu: 1, memory: '.5Gi' }, maxAllowed: { cpu: '1000m', memory: '1e9' } };
    for (const spec of [
      ...['Off', 'Initial', 'Recreate', 'InPlaceOrRecreate', 'InPlace', 'Auto'].map((updateMode) => ({
        targetRef,
        updatePolicy: { updateMode, minReplicas: 1 },
      })),
      policy({
        mode: 'Auto',
        controlledResources: ['cpu', 'memory'],
        controlledValues: 'RequestsAndLimits',
        ...amounts,
      }),
    ])
      t.equal((await create(spec)).code, 201, JSON.stringify(spec));
    const first = 'spec.resourcePolicy.containerPolicies[0]';
    const cases = [
      [undefined, 'spec: Required value'],
      [{}, 'spec.targetRef: Required value'],
      [{ targetRef: { name: 'a' } }, 'spec.targetRef.kind: Required value'],
      [{ targetRef: { kind: 'a', name: 1 } }, 'spec.targetRef.name: Invalid value'],
      [{ targetRef, updatePolicy: { updateMode: 'Always' } }, 'spec.updatePolicy.updateMode: Unsupported value'],
      [{ targetRef, updatePolicy: { minReplicas: 0 } }, 'spec.updatePolicy.minReplicas: Invalid value'],
      [
        { targetRef, updatePolicy: { evictAfterOOMSeconds: 1 } },
        'unknown field "spec.updatePolicy.evictAfterOOMSeconds"',
      ],
      [
        { targetRef, updatePolicy: { evictionRequirements: [{ resources: ['cpu'] }] } },
        'evictionRequirements is not supported',
      ],
      [{ targetRef, recommenders: [{}] }, 'spec.recommenders[0].name: Required value'],
      [{ targetRef, recommenders: [{ name: 'a' }, { name: 'b' }] }, 'spec.recommenders: Too many'],
      [
        { targetRef, ...policies({ containerName: 'a' }, { containerName: 'a', mode: 'Off' }) },
        'containerPolicies[1]: Duplicate value',
      ],
      [policy({ minAllowed: { cpu: 'much' } }), `${first}.minAllowed.cpu: Invalid value`],
      [
        policy({ minAllowed: { memory: '2Gi' }, maxAllowed: { memory: '1Gi' } }),
        'minAllowed.memory must not exceed maxAllowed.memory',
      ],
    ] as const;
    for (const [spec, message] of cases) t.match((await create(spec)).json.message, message, message);
  },
);
