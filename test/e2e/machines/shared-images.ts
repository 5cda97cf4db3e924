/**
 * Tests of shared images: an image that an administrator loads or builds on a server can run on every machine of the
 * cluster.
 */
import { readdirSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { type Pod, configMaps, nodes, pods, secrets } from '@flotilla/api';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { createSocketFactory } from '@flotilla/linux';
import {
  busyboxEntries,
  openPrivateRegistry,
  packTar,
  writeImageArchive,
} from '@flotilla/oci/test/support/image-bench';
import type { Test } from 'tap';
import { type Machine, type MachineCluster, eventually, isReady, stateDirectory } from './machines.ts';

const list = { namespace: 'kube-system', name: 'flotilla-images' };
const blobs = `${stateDirectory}/shared-images/blobs/sha256`;

/**
 * Runs the shared image tests on an existing cluster.
 * @param onContainerd an additional worker that uses containerd as its runtime
 */
export async function testSharedImages(t: Test, cluster: MachineCluster, onContainerd: Machine): Promise<void> {
  const { servers, worker, api } = cluster;
  const [a, b, c] = servers;
  const base = await packTar(busyboxEntries());
  const load = async ({ host }: Machine, name: string, version: string, ...flags: string[]): Promise<string> => {
    const layers = [base, await packTar([{ name: 'version', text: version }])];
    await writeImageArchive(host.path('/var/lib/image.tar'), [{ name, layers }]);
    return host.sh('flotilla image load /var/lib/image.tar "$@"', ...flags);
  };
  /**
   * Runs a pod with `image` on a machine. Returns the content of the image's version file, or the error message if the
   * image cannot be pulled.
   */
  const run = async (
    { host }: Machine,
    image: string,
    imagePullPolicy: string,
    extra: object = {},
  ): Promise<string | undefined> => {
    const containers = [
      {
        name: 'main',
        image,
        imagePullPolicy,
        command: ['/bin/sh', '-c', 'cat /version /srv/index.html >/dev/termination-log'],
      },
    ];
    const spec = { nodeName: host.name, restartPolicy: 'Never', containers, ...extra };
    const resource = api.resource(pods);
    const { metadata } = await resource.create({
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { namespace: 'default', name: '', generateName: 'image-' },
      spec,
    } as Pod);
    let result: string | undefined;
    await eventually(`${image} has run on ${host.name}`, async () => {
      const { terminated, waiting } = (await resource.get(metadata)).status?.containerStatuses?.[0]?.state ?? {};
      result = terminated?.message ?? (waiting?.reason?.startsWith('Err') === true ? waiting.message : undefined);
      return result !== undefined;
    });
    await resource.delete(metadata);
    return result;
  };
  const onWorkers = (image: string, policy: string) =>
    Promise.all([worker, onContainerd].map((one) => run(one, image, policy)));

  await t.test(
    'an image that is loaded on one server runs on every machine, and loading the same tag again replaces it',
    async (t) => {
      t.equal(await load(a, 'app:latest', 'first'), 'loaded docker.io/library/app:latest for all machines');
      t.same(await Promise.all([run(b, 'app', 'Always'), onWorkers('app', 'Never')]), ['first', ['first', 'first']]);
      await load(b, 'app:latest', 'second');
      t.same(await onWorkers('app', 'IfNotPresent'), ['second', 'second']);
      t.match(await c.host.sh('flotilla image ls'), /^docker.io\/library\/app:latest .* yes$/m);
    },
  );

  await t.test('an image that is built on one server from a shared base image runs on the workers', async (t) => {
    const dockerfile = 'FROM app\nRUN echo -n " and built" >>/version';
    const script = 'mkdir /var/lib/empty && echo "$1" | flotilla image build -t built -f - /var/lib/empty';
    t.match(await b.host.sh(script, dockerfile), /^built docker.io\/library\/built:latest for all machines$/m);
    t.same(await onWorkers('built', 'Always'), ['second and built', 'second and built']);
  });

  await t.test(
    "a node's credential allows downloading shared images, but not downloading a server's private images or editing the list of shared images",
    async (t) => {
      const curl = `curl -s -o /dev/null -w '%{http_code}' --cacert ${stateDirectory}/pki/ca.crt`;
      const asNode = `${curl} --cert ${stateDirectory}/nodes/${worker.host.name}/pki/kubelet-client-current.pem`;
      const server = `https://${a.host.address}:6443`;
      const shared = readdirSync(a.host.path(blobs));
      const urlOf = (hex = ''): string => `${server}/flotilla/images/app/blobs/sha256:${hex}`;
      t.equal(await worker.host.sh(`${asNode} ${urlOf(shared[0])}`), '200');
      t.match(await worker.host.sh(`${curl} ${urlOf(shared[0])}`), /^40[13]$/);
      // Load an image into the server's private image store. The server's kubelet pulls into that store with pods'
      // credentials, so other nodes must not be able to read it.
      await load(a, 'private:1', 'secret', `--image-dir=${stateDirectory}/images`);
      const own = readdirSync(a.host.path(`${stateDirectory}/images/blobs/sha256`)).filter(
        (hex) => !shared.includes(hex),
      );
      t.equal(await worker.host.sh(`${asNode} ${urlOf(own[0] ?? 'none')}`), '404');
      const patch = `-X PATCH -H content-type:application/merge-patch+json -d '{"data":{"a":"b"}}'`;
      t.equal(
        await worker.host.sh(
          `${asNode} ${patch} ${server}/api/v1/namespaces/${list.namespace}/configmaps/${list.name}`,
        ),
        '403',
      );
    },
  );

  await t.test(
    'an image that a server pulled with an image pull Secret is not shared with other machines',
    fullSizeOnly,
    async (t) => {
      const { image, secret } = await openPrivateRegistry(t);
      await allowRegistry(t, b, new URL(`http://${image}`));
      await api.resource(secrets).create(secret);
      const withSecret = { imagePullSecrets: [{ name: secret.metadata.name }] };
      t.equal(await run(b, image, 'IfNotPresent', withSecret), 'hello');
      t.match(await b.host.sh('flotilla image ls'), /team\/web:1 .* no$/m);
      for (const one of [a, worker, onContainerd])
        t.match(await run(one, image, 'Never', withSecret), /is not present with pull policy of Never/);
      await api.resource(secrets).delete(secret.metadata);
    },
  );

  /** Loads an image on server `c`, and corrupts the copy of its blobs on server `a`. */
  const loadAndDamage = async (t: Test, version: string): Promise<void> => {
    const before = readdirSync(a.host.path(blobs));
    await load(c, 'app:latest', version);
    const added = readdirSync(a.host.path(blobs)).filter((hex) => !before.includes(hex));
    t.equal(added.length, 3, 'manifest, config and layer are copied when the command returns');
    for (const hex of added) writeFileSync(join(a.host.path(blobs), hex), 'damaged');
  };

  await t.test(
    'a shared image still runs after the server that loaded it loses its copy, and a corrupt copy on another server is skipped',
    async (t) => {
      await loadAndDamage(t, 'third');
      await c.host.sh(`rm -r ${blobs}/*`);
      t.same(await onWorkers('app', 'Never'), ['third', 'third']);
    },
  );

  await t.test('a shared image still runs after the server that loaded it loses power', fullSizeOnly, async (t) => {
    await loadAndDamage(t, 'fourth');
    await c.host.powerOff();
    t.same(await onWorkers('app', 'Never'), ['fourth', 'fourth']);
    await c.host.powerOn();
    c.start();
    await c.ready();
    await eventually('c is Ready', async () => isReady(await api.resource(nodes).get({ name: c.host.name })));
  });

  await t.test('flotilla image rm stops sharing an image with other machines', async (t) => {
    await a.host.sh('flotilla image rm app private:1');
    // The build left both images in the local image store of server `b`. Remove them, because `flotilla leave` would
    // keep them and a later test expects a clean machine.
    await b.host.sh('flotilla image rm app built');
    t.notMatch(JSON.stringify((await api.resource(configMaps).get(list)).data ?? {}), /library\/app/);
    t.match(await run(c, 'app', 'Never'), /is not present with pull policy of Never/);
  });
}

/**
 * Lets a machine pull images from a registry that listens on the test process's loopback address. This restarts
 * Flotilla on the machine.
 */
async function allowRegistry(t: Test, machine: Machine, { host: registry, origin, port }: URL): Promise<void> {
  const address = { host: '127.0.0.1', port: Number(port) };
  const sockets = createSocketFactory([`--net=${machine.host.path('/proc/1/ns/net')}`]);
  const relay = await sockets.listen(address);
  relay.on('connection', (near) => pipeline(near, connect(address), near, () => near.destroy()));
  t.teardown(() => {
    relay.close();
    sockets.close();
  });
  const settings = JSON.stringify({ mirrors: { [registry]: { endpoint: [origin] } } });
  await machine.host.sh('mkdir -p /etc/flotilla; echo "$1" >/etc/flotilla/registries.yaml', settings);
  await machine.daemon.stop();
  machine.start();
  await machine.ready();
}
