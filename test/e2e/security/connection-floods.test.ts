/**
 * Tests that a cluster survives floods of idle connections from a local user and from a pod. The cluster runs in one
 * process that has a low limit on file descriptors.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { sized } from '@flotilla/base/test/support/test-run';
import { trySandbox } from '@flotilla/runtime';
import t, { type Test } from 'tap';
import { machineAddress } from '../networking/pod-network.ts';
import { type Cluster, longTimeouts, runCommand, smallCluster, startCluster } from '../../support/cluster.ts';
import { fetchText, kubectlOutput, runScriptInPod, pollApi, serviceUrl, tryFetchText } from '../../support/objects.ts';
import { missingTools } from '../../support/tools.ts';

const descriptors = 512;
const floodSize = String(sized({ small: 150, full: 2000 }));
const script = readFileSync(new URL('../../../test/e2e/security/hold-connections.cjs', import.meta.url), 'utf8');
const holdConnections = (targets: readonly string[]): string[] => ['-e', script, floodSize, ...targets];

/** Writes a wrapper script that runs Node.js with a limit of `descriptors` open files, and returns its path. */
function limitedNode(t: Test): string {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-limited-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  chmodSync(directory, 0o755);
  const file = join(directory, 'node');
  writeFileSync(file, `#!/bin/sh\nulimit -n ${descriptors}\nexec "${process.execPath}" "$@"\n`, { mode: 0o755 });
  return file;
}

/**
 * Starts a program that floods the cluster with connections, and returns how many it holds open. The connections stay
 * open until the test ends.
 */
async function flood(t: Test, file: string, args: readonly string[]): Promise<number> {
  const child = spawn(file, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const closed = once(child, 'close');
  t.teardown(async () => {
    child.stdin.end();
    await closed;
  });
  const [line] = (await Promise.race([once(child.stdout, 'data'), closed])) as [unknown];
  return Buffer.isBuffer(line) ? Number(line.toString()) : NaN;
}

/** Returns the ids of the processes that accept connections: the supervisor and the ingress controller. */
const listeningPids = (cluster: Cluster): readonly number[] => [cluster.running().pid, cluster.pidOf('ingress')];

async function assertServes(t: Test, cluster: Cluster, name: string): Promise<void> {
  for (const pid of listeningPids(cluster))
    t.ok(readdirSync(`/proc/${pid}/fd`).length < descriptors, 'descriptors are left');
  t.equal(await runScriptInPod(cluster, name, 'curl -sk https://kubernetes.default/healthz'), 'ok', 'a new pod runs');
  t.notMatch(cluster.printed(), 'EMFILE');
}

/** Returns the URLs of the userspace proxy, the ingress controller and the dashboard, once they serve. */
async function openHttpListeners(cluster: Cluster): Promise<readonly string[]> {
  const server =
    "http.createServer((_, response) => response.end('hello')).listen(80); process.on('SIGTERM', process.exit)";
  await kubectlOutput(cluster, 'run', 'web', '--image=none', '--command', '--', 'node', '-e', server);
  await kubectlOutput(cluster, 'expose', 'pod', 'web', '--type=LoadBalancer', '--port=8080', '--target-port=80');
  await kubectlOutput(cluster, 'create', 'ingress', 'web', '--default-backend=web:8080');
  const path = 'jsonpath={.status.loadBalancer.ingress[0].ip}:{.status.loadBalancer.ingress[0].ports[0].port}';
  let ingress = '';
  await pollApi('the Ingress has an address', async () =>
    /\d$/.test((ingress = await kubectlOutput(cluster, 'get', 'ingress', 'web', '-o', path))),
  );
  const proxies = [await serviceUrl(cluster), `http://${ingress}/`];
  for (const url of proxies) await pollApi(`${url} serves`, async () => (await tryFetchText(url)) === 'hello');
  return [...proxies, /Dashboard: (\S+)/.exec(cluster.printed())?.[1] ?? ''];
}

const trial = await trySandbox();
const host = machineAddress();
const skip = trial.works ? missingTools('kubectl', 'curl', 'nft', 'ss') : `${trial.reason}; ${trial.remedy}`;

t.test('a cluster with few file descriptors keeps serving during floods of idle connections', { skip }, async (t) => {
  const shape = { ...smallCluster, ...longTimeouts, runtime: 'sandbox', node: limitedNode(t) } as const;
  const cluster = await startCluster(t, shape);

  await t.test(
    'the cluster keeps serving while a local user floods all of its ports with idle connections',
    async (t) => {
      const urls = await openHttpListeners(cluster);
      const { stdout } = await runCommand('ss', ['--no-header', '--tcp', '--listening', '--numeric', '--processes']);
      const own = stdout
        .split('\n')
        .filter((line) => listeningPids(cluster).some((pid) => line.includes(`pid=${pid},`)));
      const targets = own.map((line) => `tcp:${line.split(/\s+/)[3]}`);
      t.ok(targets.length >= 7, targets.join(' '));
      for (const url of urls) t.ok(targets.includes(`tcp:${new URL(url).host}`), `${url} is among them`);
      const api = /https:\/\/([\d.]+:\d+)/.exec(readFileSync(cluster.kubeconfig, 'utf8'))?.[1];
      t.ok((await flood(t, process.execPath, holdConnections([...targets, `tls:${api}`]))) > 50);
      await assertServes(t, cluster, 'after-user');
      t.match(
        await Promise.all(urls.map(fetchText)),
        ['hello', 'hello', /<html/],
        'the proxy, the ingress and the dashboard serve',
      );
    },
  );

  const needsAddress = { skip: host === undefined && 'this machine has only loopback addresses' };
  await t.test(
    'the cluster keeps serving while a pod opens a flood of idle connections to an outside host, the API server, DNS and the kubelet',
    needsAddress,
    async (t) => {
      let held = 0;
      const server = createServer((socket) => {
        held++;
        socket.on('error', () => socket.destroy()).resume();
      }).listen(0, host);
      await once(server, 'listening');
      t.teardown(() => void server.close());
      const outside = `${host}:${(server.address() as AddressInfo).port}`;
      await cluster.kubectl(
        'run',
        'hog',
        '--image=none',
        '--command',
        '--',
        'sh',
        '-c',
        'trap exit TERM; sleep 600 & wait',
      );
      await cluster.kubectl('wait', '--for=condition=Ready', 'pod/hog', '--timeout=120s');
      const path = '{.status.addresses[0].address}:{.status.daemonEndpoints.kubeletEndpoint.Port}';
      const { stdout: kubelet } = await cluster.kubectl('get', 'node', 'node-1', '-o', `jsonpath=${path}`);
      const targets = [
        `tcp:${outside}`,
        'tls:10.96.0.1:443',
        'tcp:10.243.0.1:53',
        'tcp:10.96.0.10:53',
        `tcp:${kubelet}`,
      ];
      const exec = ['--kubeconfig', cluster.kubeconfig, '--cache-dir=', 'exec', '-i', 'hog', '--', 'node'];
      t.ok((await flood(t, 'kubectl', [...exec, ...holdConnections(targets)])) > 50);
      t.equal(held, descriptors / 16, 'the pod has its share of egress');
      await assertServes(t, cluster, 'after-pod');
      t.equal(
        await runScriptInPod(cluster, 'neighbor', `bash -c '</dev/tcp/${outside.replace(':', '/')}' && echo open`),
        'open\n',
      );
    },
  );
});
