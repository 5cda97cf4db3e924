/**
 * Tests admission webhooks: which requests they receive, how they mutate or deny objects, and which messages clients
 * get.
 */
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { createServer as createPlainServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import t from 'tap';
import { dialTcp } from '@flotilla/base';
import { startCluster } from '../support/cluster.ts';
import {
  type Asked,
  admissionWrites,
  only,
  outcome,
  patch,
  rule,
  startWebhooks,
} from '../support/dynamic-admission.ts';
import { configMap, configMaps, deployment, deployments, pod, pods, service, services } from '../support/objects.ts';

const { answers, caBundle, port, webhook, stop } = await startWebhooks();
/** An HTTP server that stands in for port 80 of every pod. It responds with the requested URL path. */
const program = createPlainServer((request, response) => response.end(request.url)).listen(0, '127.0.0.1');
await once(program, 'listening');
const { port: programPort } = program.address() as AddressInfo;
const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const signingKey = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
const cluster = await startCluster({
  serviceAccounts: { issuers: ['https://issuer.example.com'], keys: [signingKey], signingKey },
  dialCluster: (to) => dialTcp({ host: '127.0.0.1', port: to.port === 80 ? programPort : port }),
});
t.teardown(async () => {
  await cluster.stop();
  stop();
  program.close();
});
const client = cluster.client();
const { create, configure } = admissionWrites(client);

t.test(
  'mutating webhooks run in order, and a webhook with reinvocationPolicy IfNeeded runs again after later changes',
  async (t) => {
    const count = (field: string) => (asked: Asked) => {
      const value = String(Number(asked.object.data?.[field] ?? 0) + 1);
      return patch({ op: 'add', path: `/data/${field}`, value });
    };
    for (const field of ['again', 'once', 'other']) answers.set(field, count(field));
    const matchConditions = [{ name: 'other', expression: 'object.metadata.name == "other" && oldObject == null' }];
    await configure('mutatingwebhookconfigurations', {
      metadata: { name: 'chain' },
      webhooks: [
        webhook('again', { ...only('chain'), reinvocationPolicy: 'IfNeeded' }),
        webhook('once', only('chain')),
        webhook('other', { ...only('chain'), matchConditions }),
      ],
    });
    t.same(outcome(await create('chain', 'one', { own: 'x' })), { own: 'x', again: '2', once: '1' });
    t.same(outcome(await create('chain', 'other', { own: 'x' })), { own: 'x', again: '2', once: '1', other: '1' });
    t.same(outcome(await create('none', 'unasked', { own: 'x' })), { own: 'x' });
  },
);

t.test(
  "a validating webhook's denial message and warnings reach the client, and the denial is recorded in the metrics",
  async (t) => {
    answers.set('deny', ({ userInfo, operation }) => ({
      allowed: false,
      status: { code: 403, message: `${userInfo.username} may not ${operation}` },
      warnings: ['think again'],
    }));
    await configure('validatingwebhookconfigurations', {
      metadata: { name: 'deny' },
      webhooks: [webhook('deny', only('deny'))],
    });
    const refused = await create('deny', 'refused');
    t.equal(outcome(refused), '403 admission webhook "deny.example.com" denied the request: admin may not CREATE');
    t.match(refused.headers['warning'], /think again/u);
    const metrics = await cluster.server.metrics.text();
    const rejected = 'type="validate",operation="CREATE",rejected="true"}';
    t.match(
      metrics,
      `apiserver_admission_webhook_admission_duration_seconds_count{name="deny.example.com",${rejected}`,
    );
    t.match(metrics, `_controller_admission_duration_seconds_count{name="ValidatingAdmissionWebhook",${rejected}`);
  },
);

t.test(
  'an unreachable, slow or untrusted validating webhook fails the request unless its failurePolicy is Ignore',
  async (t) => {
    const nowhere = { clientConfig: { url: 'https://127.0.0.1:1/x', caBundle } };
    await configure('validatingwebhookconfigurations', {
      metadata: { name: 'silent' },
      webhooks: [
        webhook('ignored', { ...only('ignored'), ...nowhere, failurePolicy: 'Ignore' }),
        webhook('gone', { ...only('gone'), ...nowhere }),
        webhook('silent', { ...only('silent'), timeoutSeconds: 1 }),
        webhook('untrusted', { ...only('untrusted'), clientConfig: { url: `https://127.0.0.1:${port}/deny` } }),
      ],
    });
    t.same(outcome(await create('ignored', 'ignored', { a: 'b' })), { a: 'b' });
    t.match(
      outcome(await create('gone', 'gone')),
      /^500 .*failed calling webhook "gone.example.com": failed to call webhook: Post "https:\/\/127.0.0.1:1\/x\?timeout=10s"/u,
    );
    t.match(outcome(await create('silent', 'silent')), /context deadline exceeded/u);
    t.match(outcome(await create('untrusted', 'untrusted')), /certificate/u);
  },
);

t.test(
  'when several validating webhooks deny a request, the client gets the error of the first in the configuration',
  async (t) => {
    answers.set('yes', () => ({}));
    for (const name of ['no', 'never']) answers.set(name, () => ({ allowed: false }));
    await configure('validatingwebhookconfigurations', {
      metadata: { name: 'disagree' },
      webhooks: ['yes', 'no', 'never'].map((name) => webhook(name, only('disagree'))),
    });
    t.match(outcome(await create('disagree', 'x')), /^400 admission webhook "no.example.com" denied/u);
  },
);

t.test(
  "a mutating webhook's response and failurePolicy determine whether the object is admitted, changed or rejected",
  async (t) => {
    answers.set('adds', () => patch({ op: 'add', path: '/data/by', value: 'webhook' }));
    answers.set('refuses', () => ({ allowed: false, status: { code: 1000 }, patchType: 'JSONPatch', patch: 'ew==' }));
    const [passed, changed, refused] = [/^\{"a":"b"\}$/u, /"by":"webhook"/u, /^"400 .* denied the request/u];
    const failing = { matchConditions: [{ name: 'odd', expression: 'object.data.absent == "x"' }] };
    const old = { admissionReviewVersions: ['v1beta1'] };
    const rows = [
      ['gone', { clientConfig: { url: 'https://127.0.0.1:1/x', caBundle } }, /^"500 .*failed calling webhook/u, passed],
      ['silent', { timeoutSeconds: 1 }, /^"500 .*context deadline exceeded/u, passed],
      ['adds', failing, /^"403 .*no such key: absent/u, passed],
      ['adds', old, changed, changed],
      ['refuses', {}, refused, refused],
      ['refuses', old, refused, refused],
    ] as const;
    for (const [index, [path, more, ...outcomes]] of rows.entries()) {
      for (const [column, failurePolicy] of ['Fail', 'Ignore'].entries()) {
        const name = `row-${index}-${column}`;
        const webhooks = [webhook(path, { ...only(name), failurePolicy, ...more })];
        await configure('mutatingwebhookconfigurations', { metadata: { name }, webhooks });
        t.match(
          JSON.stringify(outcome(await create(name, name, { a: 'b' }))),
          outcomes[column],
          `${path}, ${failurePolicy}`,
        );
      }
    }
  },
);

t.test(
  "for a dry-run creation of a Namespace, an admission webhook receives dryRun: true and the Namespace's name in request.namespace",
  async (t) => {
    const seen: Asked[] = [];
    answers.set('sees', (asked) => ({ allowed: seen.push(asked) > 0 }));
    const rules = [{ ...rule, resources: ['namespaces'] }];
    await configure('validatingwebhookconfigurations', {
      metadata: { name: 'sees' },
      webhooks: [webhook('sees', { ...only('sees'), rules, sideEffects: 'NoneOnDryRun' })],
    });
    await client.create('/api/v1/namespaces?dryRun=All', { metadata: { name: 'seen', labels: { test: 'sees' } } });
    t.has(seen, [{ dryRun: true, namespace: 'seen' }]);
  },
);

t.test(
  "a write to namespaces/status cannot bypass a webhook's namespaceSelector by removing the selected label",
  async (t) => {
    answers.set('guards', () => ({ allowed: false }));
    await client.create('/api/v1/namespaces', { metadata: { name: 'guarded', labels: { guarded: 'yes' } } });
    const rules = [{ ...rule, operations: ['UPDATE'], resources: ['namespaces/status'] }];
    await configure('validatingwebhookconfigurations', {
      metadata: { name: 'guards' },
      webhooks: [webhook('guards', { rules, namespaceSelector: { matchLabels: { guarded: 'yes' } } })],
    });
    const answered = await client.patch('/api/v1/namespaces/guarded/status', {
      metadata: { labels: { guarded: null } },
    });
    t.match(outcome(answered), /^400 .*guards.example.com/u);
  },
);

t.test(
  'a webhook is called for another API version of its resource with matchPolicy Equivalent, but not with Exact',
  async (t) => {
    const rules = [{ ...rule, apiGroups: ['autoscaling'], resources: ['horizontalpodautoscalers'] }];
    const spec = { scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' }, maxReplicas: 2 };
    for (const [matchPolicy, code] of [
      ['Exact', 201],
      ['Equivalent', 400],
    ] as const) {
      const name = matchPolicy.toLowerCase();
      const webhooks = [webhook('no', { ...only(name), rules, matchPolicy })];
      await configure('validatingwebhookconfigurations', { metadata: { name }, webhooks });
      const scaler = { metadata: { name, labels: { test: name } }, spec };
      t.equal(
        (await client.create('/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers', scaler)).code,
        code,
      );
    }
  },
);

t.test('a mutating webhook cannot rename an object that server-side apply creates', async (t) => {
  answers.set('renames', () => patch({ op: 'replace', path: '/metadata/name', value: 'renamed' }));
  const webhooks = [webhook('renames', only('renames'))];
  await configure('mutatingwebhookconfigurations', { metadata: { name: 'renames' }, webhooks });
  const body = { apiVersion: 'v1', kind: 'ConfigMap', ...configMap('asked', {}, { test: 'renames' }) };
  const applied = await client.patch(`${configMaps}/asked?fieldManager=test`, body, 'application/apply-patch+yaml');
  t.match(outcome(applied), /^500 .*name/u);
  t.equal((await client.get(`${configMaps}/renamed`)).code, 404);
});

t.test('the API server calls a webhook whose clientConfig refers to a Service in the cluster', async (t) => {
  answers.set('named', () => patch({ op: 'add', path: '/data', value: { by: 'service' } }));
  await client.create(services, service('hook', { ports: [{ name: 'https', port: 443 }] }));
  await client.create('/apis/discovery.k8s.io/v1/namespaces/default/endpointslices', {
    metadata: { name: 'hook-1', labels: { 'kubernetes.io/service-name': 'hook' } },
    addressType: 'IPv4',
    ports: [{ name: 'https', port: 8443 }],
    endpoints: [{ addresses: ['10.1.2.3'] }],
  });
  const clientConfig = { service: { namespace: 'default', name: 'hook', path: '/named' }, caBundle };
  await configure('mutatingwebhookconfigurations', {
    metadata: { name: 'named' },
    webhooks: [webhook('named', { ...only('named'), clientConfig })],
  });
  t.same(outcome(await create('named', 'named')), { by: 'service' });
});

/**
 * Registers a mutating webhook that matches every request for an object with the given name.
 * @returns an array that collects the admission requests that the webhook receives
 */
async function observe(name: string, reply: (asked: Asked) => object): Promise<readonly Asked[]> {
  const seen: Asked[] = [];
  answers.set(name, (asked) => {
    seen.push(asked);
    return reply(asked);
  });
  const rules = [{ operations: ['*'], apiGroups: ['*'], apiVersions: ['*'], resources: ['*/*'] }];
  const matchConditions = [{ name: 'own', expression: `request.name == "${name}"` }];
  await configure('mutatingwebhookconfigurations', {
    metadata: { name },
    webhooks: [webhook(name, { rules, matchConditions })],
  });
  return seen;
}

t.test(
  'an admission webhook receives the create, update and delete options of a request, and can deny a deletion',
  async (t) => {
    const seen = await observe('options', ({ operation }) => ({ allowed: operation !== 'DELETE' }));
    await client.create(`${configMaps}?fieldManager=me&fieldValidation=Strict`, configMap('options'));
    await client.patch(`${configMaps}/options?dryRun=All`, { data: { a: 'b' } });
    t.equal(
      (await client.remove(`${configMaps}/options?gracePeriodSeconds=3`, { propagationPolicy: 'Orphan' })).code,
      400,
    );
    t.has(seen, [
      { options: { kind: 'CreateOptions', fieldManager: 'me', fieldValidation: 'Strict' } },
      { options: { kind: 'UpdateOptions', dryRun: ['All'] } },
      { options: { kind: 'DeleteOptions', gracePeriodSeconds: 3, propagationPolicy: 'Orphan' }, object: null },
    ]);
  },
);

t.test('a mutating webhook cannot move an object to another namespace', async (t) => {
  await observe('moved', () => patch({ op: 'add', path: '/metadata/namespace', value: 'kube-system' }));
  t.match(outcome(await create('none', 'moved')), /does not match the namespace/u);
});

t.test(
  'a mutating webhook receives and can change the Scale object of a request to the scale subresource',
  async (t) => {
    await client.create(deployments, deployment('scaled', 2));
    const seen = await observe('scaled', () => patch({ op: 'replace', path: '/spec/replicas', value: 5 }));
    await client.patch(`${deployments}/scaled/scale`, { spec: { replicas: 9 } });
    const kind = { group: 'autoscaling', version: 'v1', kind: 'Scale' };
    const scale = (replicas: number) => ({ kind: 'Scale', spec: { replicas } });
    t.has(seen, [
      { kind, requestKind: kind, resource: { resource: 'deployments' }, object: scale(9), oldObject: scale(2) },
    ]);
    t.equal((await client.get(`${deployments}/scaled`)).json.spec.replicas, 5);
  },
);

t.test(
  'a mutating webhook is called for a Binding and an Eviction, but not for the pod writes that result from them',
  async (t) => {
    await client.create(pods, pod('ordered'));
    let change: object = { op: 'replace', path: '/target/name', value: 'other' };
    const seen = await observe('ordered', () => patch(change));
    await client.create(`${pods}/ordered/binding`, { target: { name: 'asked' } });
    change = { op: 'add', path: '/deleteOptions', value: { gracePeriodSeconds: 77 } };
    await client.create(`${pods}/ordered/eviction`, { metadata: { name: 'ordered' } });
    t.equal(seen.length, 2);
    t.has(seen, [
      { operation: 'CREATE', kind: { kind: 'Binding' }, object: { target: { name: 'asked' } }, oldObject: null },
      { operation: 'CREATE', kind: { group: 'policy' }, object: { kind: 'Eviction' }, oldObject: null },
    ]);
    const { json: left, text } = await client.get(`${pods}/ordered`);
    t.has(left, { metadata: { deletionGracePeriodSeconds: 77 }, spec: { nodeName: 'other' } });
    t.match(text, /EvictionByEvictionAPI/u);
  },
);

t.test(
  'an admission webhook is called with the options of every exec, attach, portforward and proxy request',
  async (t) => {
    const seen = await observe('closed', () => ({ allowed: false, status: { code: 403 } }));
    const connections = {
      [`${pods}/closed/exec?command=ls&command=-l&stdin=true`]: {
        kind: 'PodExecOptions',
        stdin: true,
        command: ['ls', '-l'],
      },
      [`${pods}/closed/attach?container=main`]: { kind: 'PodAttachOptions', container: 'main' },
      [`${pods}/closed/portforward?ports=80,81`]: { kind: 'PodPortForwardOptions', ports: [80, 81] },
      [`${pods}/https:closed:443/proxy/%61dmin`]: { kind: 'PodProxyOptions', path: '/admin' },
      [`${services}/closed/proxy/`]: { kind: 'ServiceProxyOptions', path: '/' },
      '/api/v1/nodes/closed/proxy/pods': { kind: 'NodeProxyOptions', path: '/pods' },
    };
    for (const [path, options] of Object.entries(connections)) {
      t.equal((await client.get(path)).code, 403, path);
      t.has(seen.at(-1), { operation: 'CONNECT', kind: { kind: options.kind }, options: null });
      t.same(seen.at(-1)?.object, { apiVersion: 'v1', ...options });
    }
  },
);

t.test('a pod proxy request uses the path as changed by a mutating webhook', async (t) => {
  await client.create(pods, pod('led'));
  await client.patch(`${pods}/led/status`, { status: { podIP: '10.1.2.3' } });
  await observe('led', () => ({ ...patch({ op: 'replace', path: '/path', value: '/else where' }), warnings: ['led'] }));
  t.match(await client.get(`${pods}/led/proxy/here?a=b`), { text: '/else%20where?a=b', headers: { warning: /led/u } });
});

t.test(
  'a container that a mutating webhook injects gets the service account token mount and the LimitRange defaults',
  async (t) => {
    const namespace = '/api/v1/namespaces/injected';
    await client.create('/api/v1/namespaces', { metadata: { name: 'injected' } });
    await client.create(`${namespace}/serviceaccounts`, { metadata: { name: 'default' } });
    const limits = [{ type: 'Container', default: { cpu: '2' }, defaultRequest: { cpu: '1' } }];
    await client.create(`${namespace}/limitranges`, { metadata: { name: 'defaults' }, spec: { limits } });
    const add = (value: object) => ({ op: 'add', path: '/spec/containers/-', value: { image: 'none', ...value } });
    answers.set('inject', () =>
      patch(add({ name: 'plain' }), add({ name: 'limited', resources: { limits: { cpu: '3' } } })),
    );
    await configure('mutatingwebhookconfigurations', {
      metadata: { name: 'inject' },
      webhooks: [
        webhook('inject', {
          rules: [{ ...rule, resources: ['pods'] }],
          objectSelector: { matchLabels: { app: 'injected' } },
        }),
      ],
    });
    const volumeMounts = [{ mountPath: '/var/run/secrets/kubernetes.io/serviceaccount' }];
    const resources = { limits: { cpu: '2' }, requests: { cpu: '1' } };
    t.has((await client.create(`${namespace}/pods`, pod('injected'))).json.spec, {
      containers: [
        { name: 'main', volumeMounts, resources },
        { name: 'plain', volumeMounts, resources },
        { name: 'limited', volumeMounts, resources: { limits: { cpu: '3' }, requests: { cpu: '3' } } },
      ],
    });
  },
);
