/** Scenarios for the volumes that the kubelet fills by itself. */
import { type Scenarios, type Session, container } from './session.ts';

/** Returns the container's and the pod's fields that mount each volume at `/v/NAME`. */
function mounting(sources: Readonly<Record<string, object>>, main: object = {}, spec: object = {}): [object, object] {
  const volumes = Object.entries(sources).map(([name, source]) => ({ name, ...source }));
  return [
    { volumeMounts: volumes.map(({ name }) => ({ name, mountPath: `/v/${name}` })), ...main },
    { volumes, ...spec },
  ];
}

/** Returns four volumes with the same options: a ConfigMap and a Secret, both directly and projected. */
function dataVolumes(name: string, options: object = {}, mode: object = {}): Readonly<Record<string, object>> {
  return {
    [`${name}-1`]: { configMap: { name, ...options, ...mode } },
    [`${name}-2`]: { secret: { secretName: name, ...options, ...mode } },
    [`${name}-3`]: { projected: { sources: [{ configMap: { name, ...options } }], ...mode } },
    [`${name}-4`]: { projected: { sources: [{ secret: { name, ...options } }], ...mode } },
  };
}

export async function createData(s: Session, name: string): Promise<void> {
  await s.create('configmaps', name, { data: { key: 'public' } });
  await s.create('secrets', name, { stringData: { key: 'private' } });
}

const show = (files: string, format = '%a'): string =>
  `cd /v; for f in ${files}; do stat -Lc ${format} $f; cat $f; echo; done`;
const allFour = (mode: string): string => `${mode} public ${mode} private ${mode} public ${mode} private`;
const field = (path: string) => ({ path, fieldRef: { fieldPath: `metadata.${path}` } });

export const resources = { limits: { cpu: '1250m', memory: '64Mi' }, requests: { cpu: '10m', memory: '32Mi' } };
export const resourceFields = ['limits.cpu', 'limits.memory', 'requests.cpu', 'requests.memory'];

export const volumeScenarios: Scenarios = {
  async 'optional ConfigMap and Secret volumes follow the creation, update and deletion of their objects'(s) {
    for (const name of ['changed', 'deleted']) await createData(s, name);
    const optional = { optional: true };
    await s.startPod(
      'reader',
      ...mounting({
        ...dataVolumes('changed'),
        ...dataVolumes('created', optional),
        ...dataVolumes('deleted', optional),
      }),
    );
    await s.prints('reader', `${show('deleted-*/*')}; echo created-*/*`, `${allFour('644')} created-*/*`);
    await createData(s, 'created');
    await s.patch('configmaps/changed', { data: { key: 'a' } });
    await s.patch('secrets/changed', { stringData: { key: 'b' } });
    for (const plural of ['configmaps', 'secrets']) await s.delete(`${plural}/deleted`);
    await s.prints(
      'reader',
      `${show('created-*/*')}; echo deleted-*/*; cat changed-*/key`,
      `${allFour('644')} deleted-*/* abab`,
    );
  },

  async 'ConfigMap and Secret volumes, direct and projected, honor their items and modes'(s) {
    for (const name of ['plain', 'strict', 'mapped']) await createData(s, name);
    await s.create('/api/v1/namespaces/default/secrets', 'plain', { stringData: { key: 'foreign' } });
    await s.patch('configmaps/plain', { binaryData: { bytes: '/wD+' } });
    const items = [
      { key: 'key', path: 'a/b' },
      { key: 'key', path: 'c', mode: 0o600 },
    ];
    await s.startPod(
      'reader',
      ...mounting({
        ...dataVolumes('plain'),
        ...dataVolumes('strict', {}, { defaultMode: 0o400 }),
        ...dataVolumes('mapped', { items }),
      }),
    );
    await s.prints(
      'reader',
      show('plain-*/key strict-*/key mapped-*/a/b mapped-*/c'),
      ['644', '400', '644', '600'].map(allFour).join(' '),
    );
    await s.prints('reader', 'base64 /v/plain-1/bytes; ls /v/mapped-1', '/wD+ a c');
  },

  async 'a user other than root reads ConfigMap and Secret volumes, through fsGroup if their mode is strict'(s) {
    for (const name of ['plain', 'mapped']) await createData(s, name);
    const mapped = dataVolumes('mapped', { items: [{ key: 'key', path: 'a/b' }] });
    await s.startPod(
      'user',
      ...mounting({ ...dataVolumes('plain'), ...mapped }, { securityContext: { runAsUser: 1000 } }),
    );
    await s.prints('user', show('plain-*/key mapped-*/a/b'), `${allFour('644')} ${allFour('644')}`);
    await s.startPod(
      'group',
      ...mounting(
        dataVolumes('plain', {}, { defaultMode: 0o440 }),
        {},
        { securityContext: { runAsUser: 1000, fsGroup: 1001 } },
      ),
    );
    await s.prints('group', show('*/key', '%a:%g'), allFour('440:1001'));
  },

  async 'downward API volumes, direct and projected, show resources and follow labels and annotations'(s) {
    const amounts = ['main', 'unlimited'].flatMap((containerName) =>
      resourceFields.map((resource) => ({
        path: `${containerName}/${resource}`,
        resourceFieldRef: { containerName, resource },
      })),
    );
    const items = [field('name'), { ...field('labels'), mode: 0o600 }, field('annotations'), ...amounts];
    const defaultMode = 0o400;
    const [main, spec] = mounting(
      {
        a: { downwardAPI: { items, defaultMode } },
        b: { projected: { sources: [{ downwardAPI: { items } }], defaultMode } },
      },
      { resources },
    );
    await s.startPod('reader', {}, { ...spec, containers: [container('main', main), container('unlimited')] });
    for (const name of ['a', 'b']) {
      await s.prints('reader', show(`${name}/name ${name}/labels`), '400 reader 600 app="reader"');
      await s.prints(
        'reader',
        `cd /v/${name}; grep -h . main/* unlimited/limits*`,
        /^2 67108864 1 33554432 [1-9]\d* [1-9]\d{8,}$/u,
      );
    }
    await s.patch('pods/reader', { metadata: { labels: { added: 'x' }, annotations: { added: 'y' } } });
    await s.prints('reader', 'grep -h added /v/*/labels /v/*/annotations', 'added="x" added="x" added="y" added="y"');
  },

  async 'one projected volume combines a ConfigMap, a Secret, the downward API and a token'(s) {
    await createData(s, 'data');
    const at = (path: string) => ({ name: 'data', items: [{ key: 'key', path }] });
    const sources = [
      { configMap: at('a') },
      { secret: at('b') },
      { downwardAPI: { items: [field('name')] } },
      { serviceAccountToken: { path: 'token' } },
    ];
    await s.startPod('reader', ...mounting({ all: { projected: { sources } } }));
    await s.prints('reader', 'grep -h . /v/all/*', /^public private reader [\w-]+\.[\w-]+\.[\w-]+$/u);
  },

  async "an emptyDir, on disk or in memory, has mode 0777, keeps any user's file modes and is shared by containers"(s) {
    const [main, spec] = mounting({ disk: { emptyDir: {} }, memory: { emptyDir: { medium: 'Memory' } } });
    await s.startPod(
      'pod',
      {},
      {
        ...spec,
        containers: [container('main', main), container('user', { ...main, securityContext: { runAsUser: 1001 } })],
      },
    );
    await s.prints('pod', 'stat -c %a /v/*; stat -fc %T /v/memory', /^777 1?777 tmpfs$/u);
    const write =
      'u=$(id -u); for d in /v/*; do for m in 644 666 777; do echo $u >$d/$u-$m; chmod $m $d/$u-$m; done; done';
    for (const place of ['pod', 'pod/user']) await s.prints(place, write, '');
    for (const name of ['disk', 'memory'])
      await s.prints('pod/user', show(`${name}/*`), '644 0 666 0 777 0 644 1001 666 1001 777 1001');
  },

  async 'a subPath mounts one file of a ConfigMap, Secret, projected or downward API volume, even over a file'(s) {
    await createData(s, 'data');
    const sources = { ...dataVolumes('data'), own: { downwardAPI: { items: [{ ...field('name'), path: 'key' }] } } };
    const volumeMounts = [
      ...Object.keys(sources).map((name) => ({ name, mountPath: `/v/${name}`, subPath: 'key' })),
      { name: 'data-1', mountPath: '/etc/resolv.conf', subPath: 'key' },
    ];
    await s.startPod('reader', ...mounting(sources, { volumeMounts }));
    await s.prints('reader', show('* /etc/resolv.conf'), `${allFour('644')} 644 reader 644 public`);
  },

  async 'a subPathExpr that expands to a path outside its volume blocks the container until the value is corrected'(s) {
    const env = [{ name: 'PART', valueFrom: { fieldRef: { fieldPath: "metadata.annotations['part']" } } }];
    const volumeMounts = [
      { name: 'data', mountPath: '/part', subPathExpr: '$(PART)' },
      { name: 'data', mountPath: '/all' },
    ];
    const spec = {
      terminationGracePeriodSeconds: 1,
      containers: [container('main', { env, volumeMounts })],
      volumes: [{ name: 'data', emptyDir: {} }],
    };
    for (const [name, part] of Object.entries({ parent: '..', absolute: '/tmp' })) {
      await s.create('pods', name, { metadata: { annotations: { part } }, spec });
      await s.has(`pods/${name}`, { status: { containerStatuses: /CreateContainerConfigError/u } });
    }
    await s.patch('pods/absolute', { metadata: { annotations: { part: 'a/b' } } });
    await s.has('pods/absolute', { status: { phase: 'Running' } });
    await s.prints('absolute', 'touch /part/file; ls /all/a/b', 'file');
  },
};
