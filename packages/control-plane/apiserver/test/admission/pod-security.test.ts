/**
 * Tests Pod Security admission: which pods each level and version of the Pod Security Standards rejects, with the same
 * messages as Kubernetes.
 */
import t from 'tap';
import { enforcedLevel } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import { plainSettings } from '../../dist/admission/plugins/pod-security/settings.js';
import { readPluginSettings } from '../../dist/admission/plugins/configuration.js';
import { diskFiles } from '../../dist/config/file-source.js';
import { startCluster } from '../support/cluster.ts';
import { deployment, pod } from '../support/objects.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();
const label = (key: string): string => `pod-security.kubernetes.io/${key}`;

/**
 * Creates a namespace that enforces the given standard, such as `baseline:v1.31`. Returns the path for creating pods in
 * that namespace as a dry run.
 */
async function namespaceOf(standard: string): Promise<string> {
  const [level = '', version = 'latest'] = standard.split(':');
  const name = standard.replaceAll(/[:.]/gu, '-');
  const labels = { [label('enforce')]: level, [label('enforce-version')]: version };
  await client.create('/api/v1/namespaces', { metadata: { name, labels } });
  return `/api/v1/namespaces/${name}/pods?dryRun=All`;
}

const careful = {
  allowPrivilegeEscalation: false,
  capabilities: { drop: ['ALL'] },
  runAsNonRoot: true,
  seccompProfile: { type: 'RuntimeDefault' },
};
const container = (securityContext: object, more: object = {}) => ({
  containers: [{ name: 'a', image: 'none', securityContext, ...more }],
});

/**
 * The test cases: a Pod Security standard, a pod spec, and the expected violation message. A row without a message
 * expects the pod to be accepted.
 */
const rows: readonly (readonly [standard: string, spec: Readonly<Record<string, unknown>>, details?: string])[] = [
  ['privileged', { hostNetwork: true, ...container({ privileged: true }) }],
  ['baseline', container({})],
  [
    'baseline',
    { hostNetwork: true, hostPID: true, ...container({ privileged: true }) },
    'host namespaces (hostNetwork=true, hostPID=true), privileged (container "a" must not set securityContext.privileged=true)',
  ],
  [
    'baseline',
    {
      volumes: [{ name: 'v', hostPath: { path: '/' } }],
      ...container({}, { ports: [{ containerPort: 80, hostPort: 80 }] }),
    },
    'hostPath volumes (volume "v"), hostPort (container "a" uses hostPort 80)',
  ],
  [
    'baseline',
    container({ capabilities: { add: ['NET_RAW', 'CHOWN'] } }),
    'non-default capabilities (container "a" must not include "NET_RAW" in securityContext.capabilities.add)',
  ],
  [
    'baseline',
    {
      securityContext: { seccompProfile: { type: 'Unconfined' }, sysctls: [{ name: 'kernel.msgmax', value: '1' }] },
      ...container({}),
    },
    'seccompProfile (pod must not set securityContext.seccompProfile.type to "Unconfined"), forbidden sysctls (kernel.msgmax)',
  ],
  ['baseline', { securityContext: { sysctls: [{ name: 'net.ipv4.tcp_rmem', value: '1' }] }, ...container({}) }],
  [
    'baseline:v1.31',
    { securityContext: { sysctls: [{ name: 'net.ipv4.tcp_rmem', value: '1' }] }, ...container({}) },
    'forbidden sysctls (net.ipv4.tcp_rmem)',
  ],
  [
    'baseline',
    container({ seLinuxOptions: { type: 'spc_t', user: 'u' } }),
    'seLinuxOptions (container "a" set forbidden securityContext.seLinuxOptions: type "spc_t"; user may not be set)',
  ],
  [
    'baseline',
    container({ appArmorProfile: { type: 'Unconfined' } }),
    'forbidden AppArmor profile (container "a" must not set AppArmor profile type to "Unconfined")',
  ],
  [
    'baseline',
    container({}, { livenessProbe: { tcpSocket: { port: 1, host: '10.0.0.1' } } }),
    'probe or lifecycle host (container "a" uses probe or lifecycle host "10.0.0.1")',
  ],
  ['baseline:v1.33', container({}, { livenessProbe: { tcpSocket: { port: 1, host: '10.0.0.1' } } })],
  ['restricted', container(careful)],
  ['restricted', { hostUsers: false, ...container({ ...careful, runAsUser: 0, runAsNonRoot: false }) }],
  [
    'restricted:v1.34',
    { hostUsers: false, ...container({ ...careful, runAsUser: 0 }) },
    'runAsUser=0 (container "a" must not set runAsUser=0)',
  ],
  [
    'baseline',
    { hostUsers: false, ...container({ procMount: 'Unmasked' }) },
    'procMount (container "a" must not set securityContext.procMount to "Unmasked")',
  ],
  [
    'restricted',
    container({}),
    'allowPrivilegeEscalation != false (container "a" must set securityContext.allowPrivilegeEscalation=false), ' +
      'unrestricted capabilities (container "a" must set securityContext.capabilities.drop=["ALL"]), ' +
      'runAsNonRoot != true (pod or container "a" must set securityContext.runAsNonRoot=true), ' +
      'seccompProfile (pod or container "a" must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost")',
  ],
  [
    'restricted',
    {
      volumes: [
        { name: 'h', hostPath: { path: '/' } },
        { name: 'n', nfs: { server: 's', path: '/' } },
      ],
      ...container({ ...careful, runAsUser: 0 }),
    },
    'restricted volume types (volumes "h", "n" use restricted volume types "hostPath", "nfs"), runAsUser=0 (container "a" must not set runAsUser=0)',
  ],
  ['restricted:v1.20', container({ ...careful, capabilities: {}, runAsUser: 0 })],
];

t.test(
  "each Pod Security level and version rejects exactly the pods that violate it, with Kubernetes' messages",
  async (t) => {
    const paths = new Map<string, string>();
    for (const [standard, spec, details] of rows) {
      const path = paths.get(standard) ?? (await namespaceOf(standard));
      paths.set(standard, path);
      const { code, json } = await client.create(path, pod('p', spec));
      const full = standard.includes(':') ? standard : `${standard}:latest`;
      const refusal = `pods "p" is forbidden: violates PodSecurity "${full}": ${details}`;
      t.strictSame(
        [code, json.message],
        details === undefined ? [201, undefined] : [403, refusal],
        JSON.stringify(spec),
      );
    }
  },
);

t.test('Pod Security admission checks an ephemeral container against the level of its namespace', async (t) => {
  const metadata = { name: 'debugged', labels: { [label('enforce')]: 'baseline' } };
  await client.create('/api/v1/namespaces', { metadata });
  const pods = '/api/v1/namespaces/debugged/pods';
  t.equal((await client.create(pods, pod('p'))).code, 201);
  const add = (privileged: boolean) => {
    const ephemeralContainers = [{ name: 'debug', image: 'none', securityContext: { privileged } }];
    return client.patch(`${pods}/p/ephemeralcontainers`, { spec: { ephemeralContainers } });
  };
  t.match(await add(true), { code: 403, json: { message: /violates PodSecurity "baseline:latest": privileged/ } });
  t.equal((await add(false)).code, 200);
});

t.test(
  'Pod Security admission warns about a violating Deployment, and about existing pods when a namespace enforces a stricter level',
  async (t) => {
    const namespace = '/api/v1/namespaces/warned';
    await client.create('/api/v1/namespaces', {
      metadata: { name: 'warned', labels: { [label('warn')]: 'baseline' } },
    });
    const made = deployment('web');
    const { spec } = made as { spec: { template: { spec: object } } };
    spec.template.spec = { hostPID: true, ...spec.template.spec };
    const { code, headers } = await client.create('/apis/apps/v1/namespaces/warned/deployments', made);
    t.equal(code, 201);
    t.match(headers['warning'], /would violate PodSecurity \\"baseline:latest\\": host namespaces \(hostPID=true\)/u);
    for (const name of ['x', 'y']) await client.create(`${namespace}/pods`, pod(name, { hostIPC: true }));
    const stricter = await client.patch(namespace, { metadata: { labels: { [label('enforce')]: 'baseline' } } });
    t.match(stricter.headers['warning'], /x \(and 1 other pod\): host namespaces/u);
    await client.patch(namespace, { metadata: { labels: { [label('warn')]: null } } });
    const again = await client.create('/apis/apps/v1/namespaces/warned/deployments?dryRun=All', {
      ...made,
      metadata: { name: 'again' },
    });
    t.match(
      again.headers['warning'],
      /would violate PodSecurity/u,
      'what is enforced is warned about, unless told otherwise',
    );
    const wrong = await client.patch(namespace, { metadata: { labels: { [label('enforce')]: 'strict' } } });
    t.match([wrong.code, wrong.json.message], [422, /must be one of privileged, baseline, restricted/u]);
  },
);

t.test(
  'a PodSecurityConfiguration file sets the default level and exempts users, namespaces and RuntimeClasses',
  async (t) => {
    const directory = t.testdir({
      'admission.yaml': `
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins: [{ name: PodSecurity, path: pods.yaml }]`,
      'pods.yaml': `
apiVersion: pod-security.admission.config.k8s.io/v1
kind: PodSecurityConfiguration
defaults: { enforce: baseline, enforce-version: v1.30 }
exemptions: { usernames: [trusted], namespaces: [free], runtimeClasses: [sealed] }`,
      'wrong.yaml': `
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
  - name: PodSecurity
    configuration:
      apiVersion: pod-security.admission.config.k8s.io/v1
      kind: PodSecurityConfiguration
      defaults: { enforce: strict }`,
    });
    await t.rejects(readPluginSettings(`${directory}/wrong.yaml`, diskFiles), {
      message: /wrong.yaml: defaults.enforce must be one of privileged, baseline, restricted/u,
    });
    const pluginSettings = await readPluginSettings(`${directory}/admission.yaml`, diskFiles);
    const server = await cluster.another({ pluginSettings });
    const [strict, trusted] = [cluster.admin, await cluster.authority.client('trusted', ['system:masters'])].map(
      (who) => cluster.client(who, server),
    );
    const spec = { hostPID: true };
    const made = async (by: typeof strict, namespace: string, more = {}): Promise<unknown> => {
      const path = `/api/v1/namespaces/${namespace}/pods?dryRun=All`;
      const { code, json } = (await by?.create(path, pod('p', { ...spec, ...more }))) ?? {};
      return code === 201 ? 'made' : json?.message;
    };
    await client.create('/api/v1/namespaces', { metadata: { name: 'free' } });
    await client.create('/apis/node.k8s.io/v1/runtimeclasses', { metadata: { name: 'sealed' }, handler: 'sealed' });
    t.match(await made(strict, 'default'), /violates PodSecurity "baseline:v1.30": host namespaces/u);
    t.equal(await made(trusted, 'default'), 'made');
    t.equal(await made(strict, 'free'), 'made');
    t.equal(await made(strict, 'default', { runtimeClassName: 'sealed' }), 'made');
    const labelled = await strict?.patch('/api/v1/namespaces/free', {
      metadata: { labels: { [label('enforce')]: 'restricted' } },
    });
    t.match(labelled?.headers['warning'], /is exempt from Pod Security, and the policy \(enforce=restricted:v1.30\)/u);
  },
);

t.test("a default level makes every namespace a tenant's, unless it is exempt or has its own label", async (t) => {
  const own = await startCluster();
  t.teardown(() => own.stop());
  const path = '/api/v1/namespaces';
  const levelOf = async (name: string) => enforcedLevel((await own.client().get(`${path}/${name}`)).json);
  await own.client().create(path, { metadata: { name: 'open', labels: { [label('enforce')]: 'privileged' } } });
  const defaults = { ...plainSettings.defaults, enforce: { level: 'baseline', version: 'latest' } } as const;
  const podSecurity = { defaults, exemptions: { ...plainSettings.exemptions, namespaces: ['kube-system'] } };
  const strict = await own.another({ pluginSettings: { podSecurity } });
  t.equal(
    enforcedLevel((await own.client(own.admin, strict).create(path, { metadata: { name: 'new' } })).json),
    'baseline',
  );
  await own.client().create(path, { metadata: { name: 'elsewhere' } });
  for (const name of ['default', 'elsewhere']) await until(() => levelOf(name), { equals: 'baseline' });
  t.strictSame([await levelOf('open'), await levelOf('kube-system')], [undefined, undefined]);

  await strict.close();
  await own.another();
  await until('a server without the default has removed the note', async () => (await levelOf('new')) === undefined);
});
