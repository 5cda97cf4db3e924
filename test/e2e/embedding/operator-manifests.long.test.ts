/** Runs the operator of examples/webhooks in pods, from its printed manifests, on upstream Kubernetes and on Flotilla. */
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { packTar, writeImageArchive } from '@flotilla/oci/test/support/image-bench';
import t, { type Test } from 'tap';
import { type Cell, allOurs, allReal, withoutAddOns } from '../../differential/swap/cells.ts';
import { startMixedCluster } from '../../differential/swap/cluster.ts';
import { runCommand } from '../../support/cluster.ts';
import { controlPlaneMissing } from '../../support/control-plane/control-plane.ts';
import { programEntries } from '../workloads/program-entries.ts';
import { repository } from './installed-package.ts';

const image = 'localhost/sites:test';
/** The image's program differs from the example's `main.ts` only in the lifetime of its certificates. */
const program = `
  import { runController } from 'flotilla/client';
  import { operator } from './operator.js';
  await runController({ ...operator, webhooks: { certificateLifetimeMs: 30_000 } });`;

/** Compiles the example, and returns its printed manifests and the path of its image archive. */
async function buildExample(t: Test): Promise<{ readonly manifests: string; readonly archive: string }> {
  const project = mkdtempSync(join(tmpdir(), 'flotilla-operator-'));
  t.teardown(() => rmSync(project, { recursive: true }));
  cpSync(join(repository, 'examples/webhooks'), project, { recursive: true });
  mkdirSync(join(project, 'node_modules'));
  symlinkSync(repository, join(project, 'node_modules/flotilla'));
  symlinkSync(join(repository, 'node_modules/@types'), join(project, 'node_modules/@types'));
  writeFileSync(join(project, 'package.json'), '{ "type": "module" }');
  await runCommand(join(repository, 'node_modules/.bin/tsc'), ['-p', project, '--noCheck']);
  const { stdout } = await runCommand(process.execPath, [join(project, 'main.js'), 'manifests', image]);

  const library = ['client.cjs', 'x509.cjs', 'grpc-js.cjs', 'renewal-thread.js']
    .map((name) => `packages/cli/dist/bundle/${name}`)
    .concat('package.json');
  const files = ['package.json', 'site.js', 'operator.js', ...library.map((path) => `node_modules/flotilla/${path}`)];
  const node = realpathSync(process.execPath);
  const layer = await packTar([
    ...programEntries(node),
    ...files.map((path) => ({ name: `app/${path}`, text: readFileSync(join(project, path)) })),
    { name: 'app/main.js', text: program },
  ]);
  const archive = join(project, 'image.tar');
  await writeImageArchive(archive, [{ name: image, layers: [layer], config: { Cmd: [node, '/app/main.js'] } }]);
  return { manifests: stdout, archive };
}

async function runExample(t: Test, cell: Cell): Promise<void> {
  const [{ sh, worker }, { manifests, archive }] = await Promise.all([
    startMixedCluster(t, { ...cell, ...withoutAddOns }),
    buildExample(t),
  ]);
  await worker.host.sh('ctr --namespace k8s.io images import "$1"', archive);
  // Only the worker runs a service proxy.
  await sh('ip route add 10.96.0.0/12 via "$1"', worker.host.address);
  const apply = (text: string): Promise<string> => sh('printf %s "$1" | kubectl apply -f - 2>&1 || true', text);
  const applySite = (domain: string): Promise<string> =>
    apply(`{"apiVersion":"example.com/v1alpha1","kind":"Site","metadata":{"name":"a"},"spec":{"domain":"${domain}"}}`);
  const readLogs = (): Promise<string> =>
    sh('kubectl logs -n sites-system -l app.kubernetes.io/name=sites --tail=-1 --prefix');

  t.notMatch(await apply(manifests), /error|warning/i);
  await sh(`kubectl rollout status -n sites-system deploy/sites --timeout=90s ||
    { kubectl describe -n sites-system pods; kubectl logs -n sites-system deploy/sites; false; } >&2`);
  await until(async () => (await applySite('one')).endsWith('created'));
  await sh('kubectl wait site/a --for=condition=Ready --timeout=60s');
  const specIn = async (version: string): Promise<unknown> =>
    JSON.parse(await sh(`kubectl get sites.${version}.example.com a -o jsonpath={.spec}`));
  t.same(await specIn('v1'), { host: 'one', title: 'one' });
  t.same(await specIn('v1alpha1'), { domain: 'one', title: 'one' });

  t.notMatch(await apply(manifests), /error/i);
  const answers = new Set<string>();
  const ask = async (): Promise<void> => {
    const output = await applySite('two');
    answers.add(/denied the request: .*/.exec(output)?.[0] ?? output);
  };
  const countCertificates = async (): Promise<number> => (await readLogs()).split('"serving webhooks"').length;
  const before = await countCertificates();
  await until(
    'both replicas serve a new certificate',
    async () => (await ask(), await countCertificates()) >= before + 2,
  );
  t.notMatch(await readLogs(), /forbidden|"level":"error"/);

  await sh('kubectl rollout restart -n sites-system deploy/sites');
  await until('the pods are replaced', async () => {
    await ask();
    return (await sh('kubectl rollout status -n sites-system deploy/sites --watch=false')).includes('successfully');
  });
  await ask();
  t.same([...answers], ['denied the request: spec.host is immutable'], 'no call fails in a renewal or a rollout');
}

const skip = controlPlaneMissing();
void t.test("the example operator's manifests run on upstream Kubernetes", { skip }, (t) => runExample(t, allReal));
void t.test("the example operator's manifests run on Flotilla", { skip: fullSizeOnly.skip || skip }, (t) =>
  runExample(t, allOurs),
);
