/**
 * Starts a cluster whose pods run in a virtual machine (the guest). Only a kubelet and its runtime run in the guest.
 * The control plane runs on this machine, where it is not slowed by emulation.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { nodes } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import {
  type ImageRecipe,
  buildImage,
  copyImage,
  openRegistry,
  temporaryDirectory,
} from '@flotilla/oci/test/support/image-bench';
import { prepareContainerd } from '@flotilla/runtime/test/support/containerd-bench';
import type { Test } from 'tap';
import { kubeletArguments } from '../../conformance/kubernetes/pods/containerd-cluster.ts';
import {
  type Cluster,
  type Teardown,
  flotillaCommand,
  longTimeouts,
  smallCluster,
  startCluster,
} from '../../support/cluster.ts';
import { adminClient, kubectlOutput, listPods, pollApi } from '../../support/objects.ts';
import { type Guest, guestAddress, shellWords } from './guest.ts';

export const guestNodeName = 'guest';

/**
 * Node.js flags that turn off V8's optimizing compilers. Under emulation, they cost more time than they save for a
 * kubelet that runs only for minutes.
 */
const withoutOptimizers = ['--no-opt', '--no-maglev'];

interface GuestNodeOptions {
  /** Additional kubelet flags, by name without the leading dashes. */
  readonly flags: object;
  /** The user who runs the kubelet. Default: root. */
  readonly user?: 'nobody';
}

/** Starts a cluster, and a kubelet in the guest as its only schedulable node. Both are stopped when the test ends. */
export async function startGuestNode(t: Teardown, guest: Guest, { flags, user }: GuestNodeOptions): Promise<Cluster> {
  const cluster = await startCluster(t, { ...smallCluster, ...longTimeouts });
  await kubectlOutput(cluster, 'cordon', 'node-1');
  const serving = issueServingCertificate(cluster);
  for (const path of [cluster.kubeconfig, join(cluster.state, 'pki')]) await guest.copyIn(path);
  const [, server = ''] = /https:\/\/([\d.:]+)/.exec(readFileSync(cluster.kubeconfig, 'utf8')) ?? [];
  await guest.forwardPort(server);

  const directory = (await guest.run('mktemp -d')).trim();
  const command = kubeletArguments(cluster, {
    'hostname-override': guestNodeName,
    'node-ip': guestAddress,
    address: guestAddress,
    'root-dir': join(directory, 'kubelet'),
    'image-dir': join(directory, 'images'),
    'cni-conf-dir': '',
    'policies-loaded-file': '',
    'tls-cert-file': serving.certificate,
    'tls-private-key-file': serving.key,
    'node-lease-duration-seconds': 300,
    'log-level': 'warn',
    ...flags,
  });
  const become = user === undefined ? [] : ['setpriv', `--reuid=${user}`, '--regid=nogroup', '--clear-groups'];
  const script = `chown -R ${user ?? 'root'} ${directory} ${shellWords([cluster.state])}
    HOME=${directory} exec ${shellWords([...become, guest.node, ...withoutOptimizers, flotillaCommand, ...command])}`;
  const checkKubelet = startDaemon(t, guest, 'kubelet', script);
  const client = (await adminClient(cluster)).resource(nodes);
  await pollApi('the node in the guest is ready', async () => {
    checkKubelet();
    const [node] = (await client.list({ fieldSelector: `metadata.name=${guestNodeName}` })).items;
    return node?.status?.conditions?.some(({ type, status }) => type === 'Ready' && status === 'True') === true;
  });
  return cluster;
}

/**
 * Waits until the first container of the pod that matches `selector` has terminated. Returns the reason and exit code,
 * such as `OOMKilled 137`.
 */
export async function untilTerminated(cluster: Cluster, selector: string): Promise<string> {
  let ending = '';
  await pollApi(`the pod with ${selector} has ended`, async () => {
    const [pod] = await listPods(cluster, selector);
    const { terminated } = pod?.status?.containerStatuses?.[0]?.state ?? {};
    ending = `${terminated?.reason} ${terminated?.exitCode}`;
    return terminated !== undefined;
  });
  return ending;
}

/** Pushes an image to a registry that the guest reaches, and returns the image's name. */
export async function serveImage(t: Test, guest: Guest, recipe: ImageRecipe): Promise<string> {
  const { host } = await openRegistry(t);
  await guest.forwardPort(host);
  const image = `${host}/test:1`;
  await copyImage(await buildImage(temporaryDirectory(t), 'test', recipe), `docker://${image}`);
  return image;
}

/**
 * Issues a serving certificate for the guest's kubelet from the cluster's CA, and returns the file paths. It must
 * contain the node's address, because the API server verifies that.
 */
function issueServingCertificate({ state }: Cluster): { readonly certificate: string; readonly key: string } {
  const inPki = (name: string): string => join(state, 'pki', name);
  const [certificate, key] = [inPki('guest.crt'), inPki('guest.key')];
  const options = [
    ['-x509', '-noenc', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256'],
    ['-CA', inPki('ca.crt'), '-CAkey', inPki('ca.key'), '-subj', `/CN=${guestNodeName}`],
    ['-addext', `subjectAltName=IP:${guestAddress}`, '-addext', 'basicConstraints=CA:FALSE'],
    ['-out', certificate, '-keyout', key],
  ];
  execFileSync('openssl', ['req', ...options.flat()], { stdio: 'pipe' });
  return { certificate, key };
}

/** Starts the tests' containerd in the guest, and returns the kubelet's flags for it. */
export async function startGuestContainerd(t: Teardown, guest: Guest): Promise<object> {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-containerd-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const { archive, configFile, socket } = await prepareContainerd(directory, { systemdCgroup: false });
  await guest.copyIn(directory);
  // Filter out info-level lines, because the shims log every container start regardless of containerd's log level.
  const script = `exec ${shellWords(['containerd', '--config', configFile])} &> >(grep --line-buffered -v level=info)`;
  const checkContainerd = startDaemon(t, guest, 'containerd', script);
  const ctr = shellWords(['ctr', '--address', socket, '--namespace', 'k8s.io', 'images', 'import', archive]);
  const hasImported = async (): Promise<boolean> => {
    checkContainerd();
    return (await guest.start(`test -S ${shellWords([socket])} && ${ctr}`).exited) === 0;
  };
  await until('containerd has imported the image of its pod sandboxes', hasImported, { pauseMs: 1000 });
  return { runtime: 'containerd', 'container-runtime-endpoint': `unix://${socket}` };
}

/**
 * Starts a daemon in the guest, copies its output to this process's stderr, and stops it when the test ends. `script`
 * must end with an `exec` of the daemon.
 * @returns a function that throws if the daemon has exited
 */
export function startDaemon(t: Teardown, guest: Guest, name: string, script: string): () => void {
  const daemon = guest.start(`echo $BASHPID > /run/${name}.pid\n${script}`, (text) => process.stderr.write(text));
  let end: unknown;
  const ended = daemon.exited.then(
    (status) => (end = new Error(`${name} exited with ${status}`)),
    (error: unknown) => (end = error),
  );
  t.teardown(async () => {
    if (end === undefined) await guest.run(`kill $(< /run/${name}.pid)`);
    await ended;
  });
  return () => {
    if (end !== undefined) throw new Error(`${name} has ended in the guest`, { cause: end });
  };
}
