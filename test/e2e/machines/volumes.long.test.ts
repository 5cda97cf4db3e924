/**
 * End-to-end tests of a PostgreSQL volume in a cluster of one server and one worker. The volume is exported, moved,
 * lost and recovered. The database must never start on an empty volume unless the user asks for that.
 */
import {
  type PersistentVolume,
  directoriesAnnotation,
  events,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  volumePerNodeAnnotation,
} from '@flotilla/api';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import type { Daemon } from '../../support/hosts/commands.ts';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import {
  postgresImageName,
  postgresMissing,
  postgresStatefulSet,
  psqlArgs,
  writePostgresArchive,
} from '../workloads/postgres.ts';
import { adminClient, createToken, eventually, startMachine, stateDirectory } from './machines.ts';

const claim = 'data-db-0';
const volumes = `${stateDirectory}/volumes`;
const at = (name: string) => ({ namespace: 'default', name });

/**
 * A Node.js script that sends a WebSocket request to the API server as the user `monitor`, and prints the response's
 * status code. Its argument is the request path.
 */
const webSocketRequest = `
  const config = require('node:fs').readFileSync('${stateDirectory}/kubeconfig', 'utf8');
  const pem = (field) => Buffer.from(new RegExp(field + '-data"?: "?([^"\\n]+)').exec(config)[1], 'base64');
  const tls = { ca: pem('certificate-authority'), cert: pem('client-certificate'), key: pem('client-key') };
  const headers = { connection: 'Upgrade', upgrade: 'websocket', 'impersonate-user': 'monitor' };
  const show = ({ statusCode }) => { console.log(String(statusCode)); process.exit(); };
  require('node:https').get('https://127.0.0.1:6443' + process.argv[1], { ...tls, headers }, show).on('upgrade', show);`;

void t.test(
  "a database's volume keeps its data when it is exported, when it is moved between nodes, and when its node leaves the cluster",
  { skip: hostsMissing() || postgresMissing },
  async (t) => {
    const hosts = await openHosts(t);
    const [a, w] = await Promise.all([hosts.add('a'), hosts.add('w')]);
    const server = startMachine(a, 'init');
    await server.ready();
    const join = async () => {
      const machine = startMachine(w, 'join', await createToken(server, 'worker'));
      await machine.ready();
      return machine;
    };
    let worker = await join();
    const api = await adminClient(hosts, server);
    const kubectl = (...args: readonly string[]) =>
      a.sh(`kubectl --kubeconfig ${stateDirectory}/kubeconfig "$@"`, ...args);
    const apply = (object: object) => a.sh('printf %s "$1" | flotilla apply -f -', JSON.stringify(object));
    const sql = (text: string) => kubectl(...psqlArgs('db-0', text));
    const volumeOf = async (name: string): Promise<PersistentVolume> => {
      const { volumeName = '' } = (await api.resource(persistentVolumeClaims).get(at(name))).spec;
      return api.resource(persistentVolumes).get({ name: volumeName });
    };
    const isReadyOn = async (node: string, name = 'db-0'): Promise<boolean> => {
      const { metadata, spec, status } = await api.resource(pods).get(at(name));
      const isReady = status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True') === true;
      return isReady && spec.nodeName === node && metadata.deletionTimestamp === undefined;
    };
    let rows = 0;
    /**
     * Waits until the database is Ready on `node`, and checks that it has all rows written so far. Each call then adds a
     * row, so that a later call detects a stale copy of the volume.
     */
    const expectAllRowsOn = async (node: string): Promise<void> => {
      let count = '';
      await eventually(`the database answers on ${node}`, async () => {
        if (await isReadyOn(node)) count = await sql('select count(*) from marks');
        return count !== '';
      });
      if (count !== String(rows)) throw new Error(`the database on ${node} has ${count} of ${rows} rows`);
      await sql(`insert into marks values (${++rows})`);
    };
    const failedMount = async (pod: string): Promise<string> => {
      let message: string | undefined;
      await eventually(`${pod} is refused its volume`, async () => {
        const { uid } = (await api.resource(pods).get(at(pod))).metadata;
        const { items } = await api.resource(events).list({ namespace: 'default' });
        message = items.find(
          (one) => one.involvedObject.uid === uid && one.message?.includes('lost its data'),
        )?.message;
        return message !== undefined;
      });
      return message ?? '';
    };
    const deletePod = async (name: string): Promise<void> => void (await kubectl('delete', 'pod', name));
    const startMove = async (to: string): Promise<Daemon> => {
      const move = a.start(['flotilla', 'volume', 'move', claim, '--to', to]);
      await move.printed(/stopping pod db-0/);
      return move;
    };
    const powerOnWorker = async (): Promise<void> => {
      await w.powerOn();
      worker.start();
      await worker.ready();
    };

    await a.sh('flotilla image load "$1"', await writePostgresArchive(hosts.directory));
    await apply(postgresStatefulSet('db', { preferredNode: 'w' }));
    await eventually('the database runs', () => isReadyOn('w'));
    await sql('create table marks (n int)');
    await expectAllRowsOn('w');

    await t.test(
      "flotilla volume list and export on a server reach a worker's volume, and the export preserves file ownership",
      async (t) => {
        const [listed] = JSON.parse(await a.sh('flotilla volume list -o json')) as { usedBytes: number }[];
        t.match(listed, { name: claim, node: 'w', state: 'present' });
        t.ok((listed?.usedBytes ?? 0) > 1e6);
        t.match(await a.sh(`flotilla volume export ${claim} | tar -tv ./pgdata/PG_VERSION`), /^-rw------- 999\/999/);
      },
    );

    await t.test(
      "the kubelet's volume API rejects a node's identity and a monitoring role that only has get on nodes/proxy",
      async (t) => {
        await kubectl('create', 'clusterrole', 'monitor', '--verb=get', '--resource=nodes/proxy');
        await kubectl('create', 'clusterrolebinding', 'monitor', '--clusterrole=monitor', '--user=monitor');
        const path = '/api/v1/nodes/w/proxy/volumes/list';
        const post = (...as: readonly string[]) => kubectl(...as, 'create', '--raw', path, '-f', '/dev/null');
        t.match(await post(), /directories/);
        await t.rejects(kubectl('--as=monitor', 'get', '--raw', path), /MethodNotAllowed/);
        const { code, stdout } = await a.run([
          'node',
          '-e',
          webSocketRequest,
          '/api/v1/nodes/w/proxy/exec/default/db-0/postgres',
        ]);
        t.same({ code, stdout }, { code: 0, stdout: '403\n' }, "nor may it enter the volume's pod through the node");
        await t.rejects(post('--as=monitor'), /Forbidden/);
        await t.rejects(post('--as=system:node:a', '--as-group=system:nodes'), /Forbidden/);
      },
    );

    await t.test(
      'flotilla volume move copies all data to the other node, and deletes the source only after the copy is verified',
      async (t) => {
        t.match(await a.flotilla('volume', 'move', claim, '--to', 'x'), {
          code: 1,
          stderr: /node x, which does not exist/,
        });
        // Make the source directory immutable so that deleting it fails, as if its machine had crashed at that step of the
        // move.
        await w.sh(`chattr +i ${volumes}`);
        t.match(await a.flotilla('volume', 'move', claim, '--to', 'a'), {
          code: 1,
          stderr: /is verified[^]*repeat this command/,
        });
        await expectAllRowsOn('a');
        await w.sh(`chattr -i ${volumes}`);
        t.match(await a.flotilla('volume', 'move', claim, '--to', 'a'), {
          code: 0,
          stderr: /^the old copy is in the trash of node w/,
        });
        t.equal(await w.sh(`ls ${volumes}`), '');
      },
    );

    await t.test(
      'after flotilla volume move is killed, the database restarts on its original node without intervention',
      async (t) => {
        await (await startMove('w')).stop('SIGKILL');
        t.match((await a.flotilla('status')).stdout, /^! claim default\/data-db-0 is held for a move to node w/m);
        await expectAllRowsOn('a');
      },
    );

    await t.test(
      'after the source node loses power during a volume move, the database restarts on that node with all its data',
      fullSizeOnly,
      async (t) => {
        await a.sh(`flotilla volume move ${claim} --to w`);
        await expectAllRowsOn('w');
        const move = await startMove('a');
        await w.powerOff();
        t.equal(await move.exited, 1);
        await powerOnWorker();
        await expectAllRowsOn('w');
        await a.sh(`flotilla volume move ${claim} --to a`);
        await expectAllRowsOn('a');
      },
    );

    await t.test(
      'when the target node loses power during a volume move, the database stays on the source node with all its data',
      fullSizeOnly,
      async (t) => {
        const move = await startMove('w');
        await w.powerOff();
        t.equal(await move.exited, 1);
        await expectAllRowsOn('a');
        await powerOnWorker();
      },
    );

    await t.test(
      'a moved volume survives a power loss on its new node, and cannot be moved or reset while that node is down',
      fullSizeOnly,
      async (t) => {
        await a.sh(`flotilla volume move ${claim} --to w`);
        await w.powerOff();
        t.equal(await a.sh(`ls ${volumes}`), '');
        await eventually('w is not Ready', async () => /NotReady/.test(await kubectl('get', 'node', 'w')));
        const refusal = { code: 1, stderr: /can't be reached: node w is not Ready.*flotilla node remove w/ };
        t.match(await a.flotilla('volume', 'move', claim, '--to', 'a'), refusal);
        t.match(await a.flotilla('volume', 'reset', claim, '--node', 'a'), refusal);
        await powerOnWorker();
        await expectAllRowsOn('w');
      },
    );

    await t.test(
      'a local volume whose disk is missing fails to mount instead of starting empty, even if its PV lacks the annotation that lists its directories',
      async (t) => {
        await a.sh(`flotilla volume move ${claim} --to w`);
        await expectAllRowsOn('w');
        await kubectl('annotate', 'pv', (await volumeOf(claim)).metadata.name, `${directoriesAnnotation}-`);
        await w.sh(`mount -t tmpfs none ${volumes}`);
        await deletePod('db-0');
        const remedy = /flotilla volume restore data-db-0 -n default.*flotilla volume reset data-db-0/;
        t.match(await failedMount('db-0'), remedy);
        t.match((await a.flotilla('status')).stdout, remedy);
        await eventually("the worker's status says so too", async () =>
          remedy.test((await w.flotilla('status')).stdout),
        );
        t.equal(await w.sh(`ls -A ${volumes}`), '');
        await w.sh(`umount ${volumes}`);
        await expectAllRowsOn('w');
      },
    );

    await t.test(
      "flotilla leave and node remove ask for confirmation if the node holds a claim's data, and leave does not delete that data",
      async (t) => {
        await a.sh(`flotilla volume export ${claim} -o /var/lib/db.tar.gz`);
        // This row is added after the volume was exported, so only the volume's copy on the worker has it. A later test
        // would notice if that copy were mounted.
        await sql('insert into marks values (-1)');
        const question = { code: 1, stderr: /^ {2}default\/data-db-0$[^]*confirm with --yes/m };
        t.match(await a.flotilla('node', 'remove', 'w'), question);
        t.match(await w.flotilla('leave'), question);
        t.match(await w.flotilla('leave', '--force'), question);
        t.ok(await isReadyOn('w'));
        await w.sh('flotilla leave --yes');
        t.match(await w.sh(`ls ${volumes}/*/pgdata`), /PG_VERSION/);
        t.match(
          (await a.flotilla('status')).stdout,
          /^! claim default\/data-db-0 is stranded on node w.*\n.*volume restore/m,
        );
      },
    );

    await t.test(
      "after a claim's node leaves the cluster, flotilla volume import restores the data on another node, and the old copy stays unused",
      async (t) => {
        t.match(await a.flotilla('volume', 'import', claim, '/var/lib/db.tar.gz'), { code: 0, stderr: /on node a/ });
        await expectAllRowsOn('a');
        t.match(await a.flotilla('volume', 'import', claim, '/var/lib/db.tar.gz'), {
          code: 1,
          stderr: /has files: --replace/,
        });
        worker = await join();
        await a.sh(`flotilla volume move ${claim} --to w`);
        await expectAllRowsOn('w');
        t.match(await a.sh('flotilla volume list'), /data-db-0 +w +unreferenced/);
      },
    );

    await t.test(
      "after a machine's disk is replaced, its volumes do not mount until flotilla volume reset recreates them empty",
      async (t) => {
        const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
        const metadata = { ...at('cache'), annotations: { [volumePerNodeAnnotation]: 'true' } };
        await apply({ apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata, spec });
        const startCachePod = (node: string) => {
          const volumeMounts = [{ name: 'cache', mountPath: '/cache' }];
          return apply({
            apiVersion: 'v1',
            kind: 'Pod',
            metadata: at(`cache-${node}`),
            spec: {
              nodeSelector: { 'kubernetes.io/hostname': node },
              terminationGracePeriodSeconds: 0,
              containers: [{ name: 'cache', image: postgresImageName, command: ['sleep', '9999'], volumeMounts }],
              volumes: [{ name: 'cache', persistentVolumeClaim: { claimName: 'cache' } }],
            },
          });
        };
        await startCachePod('w');
        await eventually('the cache runs on w', () => isReadyOn('w', 'cache-w'));
        t.match(await a.flotilla('volume', 'reset', claim), { code: 1, stderr: /has not lost its data/ });

        await w.sh(`flotilla leave --yes; rm -r ${volumes}`);
        worker = await join();
        await Promise.all(['w', 'a'].map(startCachePod));
        t.match(await failedMount('db-0'), /volume reset data-db-0/);
        t.match(await failedMount('cache-w'), /volume reset cache -n default --node w/);
        await eventually('a node that never had the per-node volume creates it', () => isReadyOn('a', 'cache-a'));
        t.equal(await w.sh(`ls -A ${volumes}`), '');

        await a.sh(`flotilla volume reset ${claim}; flotilla volume reset cache --node w`);
        await eventually('both start', async () => (await isReadyOn('w')) && (await isReadyOn('w', 'cache-w')));
        await t.rejects(sql('select count(*) from marks'), /does not exist/);
        t.notMatch((await a.flotilla('status')).stdout, /^[!?] .*claim/m);
      },
    );
  },
);
