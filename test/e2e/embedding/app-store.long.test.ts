/** Runs the commands of examples/app-store/README.md in a project that has the packed npm package installed. */
import { cpSync, readFileSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { busyboxEntries, packTar } from '@flotilla/oci/test/support/image-bench';
import { trySandbox } from '@flotilla/runtime';
import t from 'tap';
import { longTimeouts, smallCluster, startCluster } from '../../support/cluster.ts';
import { missingTools } from '../../support/tools.ts';
import { loadImages } from '../compose/project.ts';
import { programEntries } from '../workloads/program-entries.ts';
import { installPackage, repository } from './installed-package.ts';
import { openShell } from './shell.ts';

const example = join(repository, 'examples/app-store');
const readme = readFileSync(join(example, 'README.md'), 'utf8');
const members = ['store-0', 'store-1', 'store-2'];

/** Returns the first code block of the README that contains `words`. */
function blockWith(words: string): string {
  const found = [...readme.matchAll(/```\w+\n([^]*?)```/g)].find(([block]) => block.includes(words))?.[1];
  if (found === undefined) throw new Error(`the README has no block with "${words}"`);
  return found;
}

/** Returns a command that connects to a port of store-1 with a certificate from `certs/`, and prints the outcome. */
function connectAs(port: number, identity?: string): string {
  // With TLS 1.3, the server rejects a certificate only after the client has finished its handshake.
  const script = `
    const [ca, cert, key] = process.argv.slice(1);
    const end = (outcome) => { process.stdout.write(outcome); process.exit(); };
    tls.connect({ host: "store-1.store", port: ${port}, ca, cert, key }, () => setTimeout(end, 3000, "open"))
      .on("error", () => end("refused")).on("close", () => end("refused")).resume();`;
  const files = ['ca.crt', ...(identity === undefined ? [] : [`${identity}.crt`, `${identity}.key`])];
  return `kubectl exec store-0 -- node -e '${script}' -- ${files.map((name) => `"$(cat certs/${name})"`).join(' ')}`;
}

const trial = await trySandbox();
const skip = trial.works ? missingTools('busybox', 'kubectl', 'etcdctl') : `${trial.reason}; ${trial.remedy}`;

t.test('the app-store example confines its application to a prefix, and keeps its data', { skip }, async (t) => {
  const { directory: project, remove } = await installPackage([]);
  t.teardown(remove);
  cpSync(example, project, { recursive: true });
  // The test's own user builds the image, and must share an image store with the cluster.
  const cluster = await startCluster(t, { ...smallCluster, ...longTimeouts, runtime: 'sandbox', keepsRoot: true });
  const node = realpathSync(process.execPath);
  const wget = { name: 'bin/wget', type: 'symlink', linkname: 'busybox' } as const;
  const layers = [await packTar([...busyboxEntries(), wget, ...programEntries(node)])];
  await loadImages(cluster, [{ name: 'node:22', layers, config: { Env: [`PATH=/bin:${dirname(node)}`] } }]);
  const run = openShell(t, project, { KUBECONFIG: cluster.kubeconfig, HOME: cluster.directory });

  await run(blockWith('image build'));
  await run(blockWith('export ETCDCTL'));
  await run(blockWith('auth enable'));
  const printed = blockWith('run 1');
  t.match(await run(blockWith('app.yaml')), printed, 'the application locks, writes and queues only under its prefix');

  t.equal(await run(connectAs(2379, 'app-client')), 'open', 'the application is a client');
  t.equal(await run(connectAs(2379)), 'refused', 'a client needs a certificate');
  t.equal(await run(connectAs(2380, 'store-peer')), 'open', 'a member is a peer');
  t.equal(await run(connectAs(2380, 'app-client')), 'refused', 'the application is no peer');

  const leaders: string[] = [];
  for (const name of members) {
    const metrics = await run(`kubectl exec ${name} -- wget -qO- http://127.0.0.1:2381/metrics | grep is_leader`);
    if (/^etcd_server_is_leader 1$/m.test(metrics)) leaders.push(name);
  }
  t.equal(leaders.length, 1, 'one member leads');
  await run(`kubectl delete pod ${leaders[0]}`);
  t.match(await run(blockWith('app.yaml')), printed.replaceAll('1', '2'), "the data outlives the leader's pod");
  await run(`kubectl wait --for=condition=ready pod ${members.join(' ')} --timeout=2m`);

  /** Gives members empty volumes, and returns the log of the first one's start, once that has failed. */
  async function loseVolumes(...names: readonly string[]): Promise<string> {
    await run(`kubectl delete pvc ${names.map((name) => `data-${name}`).join(' ')} --wait=false`);
    await run(`kubectl delete pod ${names.join(' ')}`);
    // A pod that is not scheduled yet has an empty log.
    return run(`until kubectl logs --previous ${names[0]} 2> /dev/null | grep .; do sleep 1; done`);
  }

  t.match(await loseVolumes('store-2'), 'has lost its data', 'a member without its volume refuses to start');
  await run(blockWith('export ETCDCTL'));
  await run(blockWith('member remove'));
  t.match(await run(blockWith('app.yaml')), printed.replaceAll('1', '3'), 'the data outlives the replacement');

  t.match(await loseVolumes(...members), "can't be joined", 'three members without volumes found no new store');
});
