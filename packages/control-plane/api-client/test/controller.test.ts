/** Tests runController against the in-memory API server, and the lookup of a controller's credentials. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { configMaps, controllerReference, events, pods, secrets, serviceAccounts } from '@flotilla/api';
import { createMemoryServer, buildKubeconfig, unlessNotFound } from '@flotilla/api-client';
import { type ControllerOptions, findCredentials, runController } from '@flotilla/api-client/controller';
import { createManualClock, silentLogger } from '@flotilla/base';
import t, { type Test } from 'tap';

const at = { namespace: 'default', name: 'a' };
const account = { apiVersion: 'v1', kind: 'ServiceAccount', metadata: at };

function startCluster(t: Test) {
  const clock = createManualClock();
  const server = createMemoryServer({ clock });
  /** Starts a replica, and returns a function that stops it. */
  const start = (identity: string, run: (options: ControllerOptions) => Promise<void>) => {
    const stopping = new AbortController();
    const common = { name: 'test', client: server.client(), endpoints: false, logger: silentLogger, clock } as const;
    const running = run({ ...common, identity, signal: stopping.signal });
    const stop = (): Promise<void> => (stopping.abort(), running);
    t.teardown(stop);
    return stop;
  };
  return { server, admin: server.client(), start, settle: () => clock.advance(1000) };
}

t.test(
  'runController reconciles an object when the object, an object that it owns, or a watched object changes',
  async (t) => {
    const { admin, start, settle } = startCluster(t);
    start('one', (options) =>
      runController({
        ...options,
        kind: serviceAccounts,
        owns: [configMaps],
        watches: [{ kind: secrets, affected: (secret) => (secret.type === 'Opaque' ? [secret.metadata] : []) }],
        async reconcile(owner, { client, cache }) {
          const metadata = { ...at, ownerReferences: [controllerReference(owner)] };
          const data = { secrets: String(cache(secrets).size) };
          await client.resource(configMaps).apply({ apiVersion: 'v1', kind: 'ConfigMap', metadata, data });
          t.throws(() => cache(pods), { code: 'KIND_NOT_WATCHED' });
        },
      }),
    );
    const written = async () => {
      await settle();
      return (await unlessNotFound(admin.resource(configMaps).get(at)))?.data;
    };
    await admin.resource(serviceAccounts).create(account);
    t.same(await written(), { secrets: '0' });
    await admin.resource(configMaps).delete(at);
    t.same(await written(), { secrets: '0' });
    await admin.resource(secrets).create({ apiVersion: 'v1', kind: 'Secret', metadata: at });
    t.same(await written(), { secrets: '1' });
  },
);

t.test(
  'runController retries a failed reconcile, and reconciles again after the delay that reconcile returns',
  async (t) => {
    const { admin, start, settle } = startCluster(t);
    await admin.resource(serviceAccounts).create(account);
    let calls = 0;
    const reconcile = async () => {
      if (++calls < 3) throw new Error('not yet');
      return calls === 3 ? { requeueAfterMs: 1500 } : undefined;
    };
    start('one', (options) => runController({ ...options, kind: serviceAccounts, reconcile }));
    await settle();
    t.equal(calls, 3);
    await settle();
    t.equal(calls, 4);
  },
);

t.test(
  'with runController only the leader reconciles, using a fenced client, and a standby takes over when the leader shuts down',
  async (t) => {
    const { admin, start, settle } = startCluster(t);
    await admin.resource(serviceAccounts).create(account);
    const seen: string[] = [];
    const replica = (identity: string) =>
      start(identity, (options) =>
        runController({
          ...options,
          kind: serviceAccounts,
          async reconcile(object, { client, recorder, signal }) {
            t.ok(client.fence);
            seen.push(`${identity} began`);
            await new Promise((resolve) => signal.addEventListener('abort', resolve));
            recorder.record(object, { type: 'Normal', reason: 'Stopped', message: identity });
            seen.push(`${identity} returned`);
          },
        }),
      );
    const stopFirst = replica('one');
    await settle();
    replica('two');
    await settle();
    t.same(seen, ['one began']);
    await stopFirst();
    await settle();
    t.same(seen, ['one began', 'one returned', 'two began']);
    t.match((await admin.resource(events).list()).items, [{ message: 'one', source: { component: 'test' } }]);
  },
);

t.test(
  'after a write is rejected by fencing, runController starts a new leadership term instead of exiting',
  async (t) => {
    const { server, admin, start, settle } = startCluster(t);
    await admin.resource(serviceAccounts).create(account);
    const fences = new Set<number | undefined>();
    start('one', (options) =>
      runController({
        ...options,
        kind: serviceAccounts,
        async reconcile(_, { client }) {
          if (fences.size === 0) server.elections.deposeLeader('test');
          fences.add(client.fence?.createRevision);
          await client.resource(configMaps).apply({ apiVersion: 'v1', kind: 'ConfigMap', metadata: at });
        },
      }),
    );
    await settle();
    t.equal(fences.size, 2);
    t.ok(await admin.resource(configMaps).get(at));
  },
);

t.test("runController rejects if setup throws or if the controller's name is invalid", async (t) => {
  const client = createMemoryServer().client();
  const setup = (): void => {
    throw new Error('broken');
  };
  const options = { client, endpoints: false, logger: silentLogger, setup } as const;
  await t.rejects(runController({ ...options, name: 'test' }), { message: 'broken' });
  await t.rejects(runController({ ...options, name: 'My Test' }), { code: 'INVALID_OPTIONS' });
});

t.test(
  "findCredentials prefers $KUBECONFIG, falls back to the pod's ServiceAccount, and rereads that token every minute",
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'flotilla-credentials-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    const save = (name: string, text: string): void => writeFileSync(join(directory, name), text);
    const clock = createManualClock();
    const find = (env: Record<string, string>) => findCredentials({ env, serviceAccountDirectory: directory, clock });
    const inPod = { KUBERNETES_SERVICE_HOST: 'fd00::1', KUBERNETES_SERVICE_PORT: '443' };
    await t.rejects(find({}), { code: 'NO_CREDENTIALS', message: /set KUBECONFIG/ });
    await t.rejects(find(inPod), { code: 'NO_CREDENTIALS', message: /automountServiceAccountToken/ });
    await t.rejects(findCredentials({ env: { ...inPod, CONTAINER_ROOT: '/pod' } }), /'\/pod\/var\/run\/secrets\//);

    save('ca.crt', 'authority');
    save('token', 'first\n');
    const { token, ...rest } = await find(inPod);
    t.same(rest, { server: 'https://[fd00::1]:443', tls: { ca: 'authority' } });
    const currentToken = () => (typeof token === 'function' ? token() : token);
    t.equal(currentToken(), 'first');
    save('token', 'second');
    await clock.advance(60_000);
    t.equal(currentToken(), 'second');

    const content = { clusterName: 'c', server: 'https://laptop:6443', authority: 'ca', user: 'u', credential: {} };
    save('config', JSON.stringify(buildKubeconfig(content)));
    const [missing, config] = [join(directory, 'missing'), join(directory, 'config')];
    t.match(await find({ ...inPod, KUBECONFIG: missing + delimiter + config }), { server: content.server });
    await t.rejects(find({ ...inPod, KUBECONFIG: missing }), { code: 'INVALID_KUBECONFIG' });
  },
);
