/** Tests that real programs from Debian and conda-forge packages run from images in the rootless sandbox. */
import { join } from 'node:path';
import t from 'tap';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import {
  type LayerEntry,
  buildImage,
  busyboxEntries,
  copyImage,
  openRegistry,
  temporaryDirectory,
} from '@flotilla/oci/test/support/image-bench';
import { longTimeouts, smallCluster, startCluster } from '../../../support/cluster.ts';
import { apply, kubectlOutput, listPods, pollApi, untilReady } from '../../../support/objects.ts';
import { missingTools } from '../../../support/tools.ts';
import { buildNginxImage } from '../../../e2e/workloads/nginx-image.ts';
import {
  filesBelow,
  installedVersion,
  postgresEntries,
  postgresVersion,
  programEntries,
} from '../../../e2e/workloads/program-entries.ts';
import { programPath, skipWithout } from '../../../support/programs.ts';

const restricted = {
  runAsUser: 999,
  runAsNonRoot: true,
  allowPrivilegeEscalation: false,
  capabilities: { drop: ['ALL'] },
  seccompProfile: { type: 'RuntimeDefault' },
};

// These tests run only in `make test-long`, because the images of PostgreSQL, MongoDB and a JVM take up several hundred
// MB.
const skip =
  fullSizeOnly.skip || missingTools('kubectl', 'nginx', 'docker-registry', 'skopeo', 'umoci', 'busybox', 'newuidmap');

await t.test('real server programs run in the pods of a rootless sandbox cluster', { skip }, async (t) => {
  const cluster = await startCluster(t, { ...smallCluster, ...longTimeouts, runtime: 'sandbox' });
  const { host } = await openRegistry(t);
  const directory = temporaryDirectory(t);
  const imageOf = (name: string, entries: readonly LayerEntry[]): Promise<string> =>
    buildImage(directory, name, { layers: [[...busyboxEntries(), { name: 'tmp/', mode: 0o1777 }], entries] });
  const run = async (name: string, built: string, container: object): Promise<void> => {
    await copyImage(built, `docker://${host}/${name}`);
    const main = { name, image: `${host}/${name}`, volumeMounts: [{ name: 'data', mountPath: '/data' }], ...container };
    const spec = { restartPolicy: 'Never', volumes: [{ name: 'data', emptyDir: {} }], containers: [main] };
    await apply(cluster, { apiVersion: 'v1', kind: 'Pod', metadata: { name, labels: { app: name } }, spec });
  };
  const exec = (pod: string, ...argv: string[]): Promise<string> => kubectlOutput(cluster, 'exec', pod, '--', ...argv);

  await t.test('nginx in a sandbox pod starts as root, serves as another user, and logs to /dev/stdout', async (t) => {
    const image = await buildNginxImage(directory, { name: 'nginx', page: 'hello', user: 'root' });
    await run('nginx', image, { readinessProbe: { tcpSocket: { port: 80 }, periodSeconds: 1 } });
    await untilReady(cluster, 1, 'app=nginx');
    t.equal(await exec('nginx', 'busybox', 'wget', '-qO-', 'http://127.0.0.1/'), 'hello');
    await pollApi('the request is logged', async () => / 200 /.test(await kubectlOutput(cluster, 'logs', 'nginx')));
  });

  await t.test(
    'PostgreSQL in a sandbox pod initializes a database and answers queries',
    { skip: !postgresVersion && 'needs postgresql' },
    async (t) => {
      const { bin, entries } = postgresEntries('psql');
      const image = await imageOf('postgres', [
        ...entries,
        { name: 'etc/passwd', text: 'root:x:0:0::/:/bin/sh\npostgres:x:999:999::/data:/bin/sh\n' },
      ]);
      const query = (sql: string): string[] => [`${bin}/psql`, '--host=127.0.0.1', '--username=postgres', '-qAtc', sql];
      // Like the official PostgreSQL image, the container prepares the volume as root and then switches user.
      const serve = `${bin}/initdb -D /data/db && exec ${bin}/postgres -D /data/db -k /tmp`;
      await run('postgres', image, {
        command: ['sh', '-c', `busybox chown 999:999 /data && exec su postgres -c '${serve}'`],
        readinessProbe: { exec: { command: query('select 1') }, periodSeconds: 1, timeoutSeconds: 30 },
      });
      await untilReady(cluster, 1, 'app=postgres');
      const sql = 'create table numbers as select generate_series(1, 1000) n; select sum(n) from numbers';
      t.equal(await exec('postgres', ...query(sql)), '500500\n');
    },
  );

  await t.test(
    "MongoDB starts in a restricted sandbox pod, and sizes its cache by the pod's memory limit",
    { skip: skipWithout('mongodb') },
    async (t) => {
      const mongod = join(programPath('mongodb'), 'bin/mongod');
      await run('mongodb', await imageOf('mongodb', programEntries(mongod)), {
        command: [mongod, '--dbpath=/data', '--bind_ip_all'],
        securityContext: restricted,
        resources: { limits: { memory: '2Gi' }, requests: { memory: '64Mi' } },
        readinessProbe: { tcpSocket: { port: 27_017 }, periodSeconds: 1 },
      });
      await untilReady(cluster, 1, 'app=mongodb');
      // MongoDB's cache gets half of the memory above 1 GiB, so 512 MB shows that MongoDB saw the 2 GiB limit.
      t.match(await kubectlOutput(cluster, 'logs', 'mongodb'), /cache_size=512M/);
    },
  );

  const jdk = installedVersion('/usr/lib/jvm', /^java-\d+-openjdk-/);
  await t.test(
    "a JVM in a sandbox pod derives its heap size and CPU count from the container's limits",
    { skip: !jdk && 'needs default-jre-headless' },
    async (t) => {
      const java = `/usr/lib/jvm/${jdk}/bin/java`;
      const libraries = filesBelow(`/usr/lib/jvm/${jdk}/lib`).filter((path) => !/\.(zip|sym|jsa)$|awt/.test(path));
      await run('java', await imageOf('java', programEntries(java, ...libraries)), {
        command: [java, '-XshowSettings:system', '-XX:+PrintFlagsFinal', '-version'],
        securityContext: restricted,
        resources: { limits: { memory: '1Gi', cpu: '1' }, requests: { memory: '64Mi', cpu: '10m' } },
      });
      await pollApi('java has ended', async () => {
        const [pod] = await listPods(cluster, 'app=java');
        return pod?.status?.containerStatuses?.[0]?.state?.terminated !== undefined;
      });
      const log = await kubectlOutput(cluster, 'logs', 'java');
      t.match(log, / MaxHeapSize += 268435456 /, 'a quarter of the memory limit');
      t.match(log, /Effective CPU Count: 1$/m);
    },
  );
});
