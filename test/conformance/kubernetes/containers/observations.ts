/** Runs the probing image (`observe.pl`) in a cluster, and collects what it observes. */
import { readFileSync } from 'node:fs';
import { type ImageRecipe, busyboxEntries } from '@flotilla/oci/test/support/image-bench';
import type { Cluster } from '../../../support/cluster.ts';
import { apply, kubectlOutput, listPods, pollApi, untilReady } from '../../../support/objects.ts';
import { programEntries } from '../../../e2e/workloads/program-entries.ts';
import { outsideAddress } from './outside.ts';

/**
 * The observed values, keyed by `POD PROCESS KEY`. For example, `restricted exec status:CapBnd` maps to
 * `0000000000000000`.
 */
export type Observations = ReadonlyMap<string, string>;

/**
 * Returns the recipe of the probing image, which contains `observe.pl`.
 * @param programs layer entries for busybox, and for `/usr/bin/perl` with its libraries. Default: the programs of this
 *   machine
 */
export function probingImage(programs = [...busyboxEntries(), ...programEntries('/usr/bin/perl')]): ImageRecipe {
  const script = new URL('../../../../test/conformance/kubernetes/containers/observe.pl', import.meta.url);
  const entries = [
    ...programs,
    { name: 'bin/perl', type: 'symlink', linkname: '/usr/bin/perl' } as const,
    { name: 'observe.pl', text: readFileSync(script) },
    { name: 'bin/no-format', text: 'true\n', mode: 0o755 },
    { name: 'etc/passwd', text: 'root:x:0:0::/root:/bin/sh\n' },
    { name: 'etc/nsswitch.conf', text: 'hosts: files dns\n' },
    { name: 'tmp/', mode: 0o1777 },
  ];
  return { layers: [entries] };
}

const filtered = { seccompProfile: { type: 'RuntimeDefault' } };

/** The container settings of each probing pod, keyed by the pod's name. */
const variants = {
  default: {
    securityContext: filtered,
    env: [{ name: 'OUTSIDE', value: outsideAddress }],
    resources: { limits: { cpu: '1500m', memory: '256Mi' }, requests: { cpu: '10m', memory: '16Mi' } },
  },
  restricted: {
    workingDir: '/new/directory',
    securityContext: {
      ...filtered,
      runAsUser: 1234,
      runAsGroup: 1235,
      allowPrivilegeEscalation: false,
      readOnlyRootFilesystem: true,
      capabilities: { drop: ['ALL'] },
    },
  },
  capable: {
    securityContext: {
      ...filtered,
      capabilities: { add: ['SYS_ADMIN', 'SYS_NICE', 'SYS_PTRACE'], drop: ['SYS_CHROOT'] },
    },
  },
  unconfined: { securityContext: { seccompProfile: { type: 'Unconfined' } }, stdin: true, tty: true },
};

/** Commands that make a container exit or fail in different ways, keyed by the container's name. */
const endings = {
  exits: ['perl', '-e', 'exit 3'],
  crashes: ['perl', '-e', 'unpack "p", pack "Q", 8'],
  // The script writes `${$}` for Perl's process id, because Kubernetes would expand `$$` to `$`.
  'signals-itself': ['perl', '-e', 'kill "KILL", ${$}; exit 4'],
  'signals-its-group': ['perl', '-e', '$SIG{TERM} = sub { exit 5 }; kill "TERM", 0; sleep'],
  'is-missing': ['no-such-program'],
  'is-not-executable': ['/observe.pl'],
  'has-no-format': ['no-format'],
};

const processes = ['main', 'hook', 'probe', 'exec'];

const observerCommand = (name: string): readonly string[] => ['perl', '/observe.pl', `/out/${name}`];

function observerPod(name: string, image: string, settings: object): object {
  const container = {
    name: 'main',
    image,
    command: observerCommand('main'),
    lifecycle: { postStart: { exec: { command: observerCommand('hook') } } },
    startupProbe: { exec: { command: observerCommand('probe') }, timeoutSeconds: 600, periodSeconds: 1 },
    volumeMounts: [{ name: 'out', mountPath: '/out' }],
    ...settings,
  };
  return podOf(name, 'observer', [container]);
}

async function readObservations(cluster: Cluster, pod: string): Promise<Observations> {
  const files = processes.map((name) => `/out/${name}`);
  const lines = await kubectlOutput(cluster, 'exec', '-i', pod, '--', ...observerCommand('exec'), ...files);
  return new Map([...lines.matchAll(/^\/out\/(.*)\t(.*)$/gm)].map(([, key, value = '']) => [`${pod} ${key}`, value]));
}

/**
 * Runs a single probing pod, named `default`, with the default seccomp profile and the given limits, and returns its
 * observations. It skips the network probes.
 */
export async function observeOnePod(cluster: Cluster, image: string, limits: object): Promise<Observations> {
  await apply(cluster, observerPod('default', image, { securityContext: filtered, resources: { limits } }));
  await untilReady(cluster, 1, 'app=observer');
  return readObservations(cluster, 'default');
}

interface ObserveOptions {
  /**
   * If true, each pod starts only after the previous pod is ready. Otherwise containerd misses its own deadlines under
   * CPU emulation. Default: false.
   */
  readonly oneByOne?: boolean;
}

/**
 * Runs one probing pod for each entry of `variants`, and containers that exit in different ways. Returns all
 * observations and exit codes.
 */
export async function observe(
  cluster: Cluster,
  image: string,
  { oneByOne = false }: ObserveOptions = {},
): Promise<Observations> {
  const observers = Object.entries(variants).map(([name, settings]) => observerPod(name, image, settings));
  const ending = [
    ...Object.entries(endings).map(([name, command]) => ({ name, image, command })),
    {
      name: 'names-no-profile',
      image,
      command: ['perl', '-ne', '/^Seccomp:\\s(\\d)/ and exit $1', '/proc/self/status'],
    },
  ];
  for (const [index, pod] of oneByOne ? observers.entries() : []) {
    await apply(cluster, pod);
    await untilReady(cluster, index + 1, 'app=observer');
  }
  await apply(cluster, ...(oneByOne ? [] : observers), podOf('ending', 'ending', ending));
  await untilReady(cluster, observers.length, 'app=observer');
  const found = new Map([...(await exitCodes(cluster)), ...(await execExitCodes(cluster))]);
  for (const pod of Object.keys(variants)) {
    for (const [key, value] of await readObservations(cluster, pod)) found.set(key, value);
  }
  return found;
}

function podOf(name: string, app: string, containers: readonly object[]): object {
  const spec = {
    restartPolicy: 'Never',
    terminationGracePeriodSeconds: 0,
    dnsPolicy: 'None',
    dnsConfig: { nameservers: [outsideAddress], searches: ['example.test'] },
    hostAliases: [{ ip: '203.0.113.9', hostnames: ['alias'] }],
    volumes: [{ name: 'out', emptyDir: {} }],
    containers,
  };
  return { apiVersion: 'v1', kind: 'Pod', metadata: { name, labels: { app } }, spec };
}

async function exitCodes(cluster: Cluster): Promise<Observations> {
  await pollApi(
    'all containers have ended',
    async () => (await listPods(cluster, 'app=ending'))[0]?.status?.phase === 'Failed',
  );
  const [pod] = await listPods(cluster, 'app=ending');
  return new Map(
    pod?.status?.containerStatuses?.map(({ name, state }) => [
      `ending main exit:${name}`,
      `${state?.terminated?.exitCode} ${state?.terminated?.reason}`,
    ]),
  );
}

async function execExitCodes(cluster: Cluster): Promise<Observations> {
  const found = new Map<string, string>();
  for (const name of ['crashes', 'signals-itself', 'signals-its-group', 'is-missing'] as const) {
    const { code } = await cluster.kubectl('exec', 'default', '--', ...endings[name]);
    found.set(`default exec exec-exit:${name}`, String(code));
  }
  return found;
}
