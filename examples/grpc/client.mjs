// A plain gRPC client of the store and the API server. docs/guides/grpc-clients.md explains it.
//   npm install @grpc/grpc-js @grpc/proto-loader
//   eval "$(flotilla endpoints)" && node client.mjs
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import grpc from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';

const { env } = process;
if (!env.FLOTILLA_PROTO_DIR) throw new Error('first run: eval "$(flotilla endpoints)"');

// Lease IDs need all 64 bits, so they must be strings. `defaults` turns an absent list into an empty one.
const options = { includeDirs: [env.FLOTILLA_PROTO_DIR], keepCase: true, longs: String, enums: String, defaults: true };
const { etcdserverpb, flotilla } = grpc.loadPackageDefinition(loadSync('flotilla/resources.proto', options));

/** Connects to a service of the `STORE` or of the `API` server. Each of the two has its own certificates. */
function connect(Service, server) {
  const variable = (name) => env[`FLOTILLA_${server}_${name}`];
  const tls = grpc.credentials.createSsl(...['CACERT', 'KEY', 'CERT'].map((name) => readFileSync(variable(name))));
  return new Service(variable('ENDPOINT'), tls, { 'grpc.ssl_target_name_override': variable('SERVER_NAME') });
}

const call = (client, method, request) => promisify(client[method]).call(client, request);
const toJson = (object) => Buffer.from(JSON.stringify(object));

async function putAndWatchKey() {
  const key = Buffer.from('/example/greeting');
  const kv = connect(etcdserverpb.KV, 'STORE');
  const watch = connect(etcdserverpb.Watch, 'STORE').Watch();
  watch.write({ create_request: { key } });
  for await (const { created, events } of watch) {
    if (created) await call(kv, 'Put', { key, value: Buffer.from('hello') });
    for (const event of events) console.log(`key: ${event.type} ${event.kv.key} = ${event.kv.value}`);
    if (events.length > 0) break;
  }
  await call(kv, 'DeleteRange', { key });
}

async function listAndWatchPods(resources) {
  const ref = { version: 'v1', resource: 'pods', namespace: 'default' };
  const { items, resource_version } = await call(resources, 'List', { ref });
  console.log(`pods: listed ${items.length}`);

  // The scheduling gate keeps this pod from running.
  const spec = { schedulingGates: [{ name: 'example.com/never' }], containers: [{ name: 'main', image: 'busybox' }] };
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'grpc-example' }, spec };
  await call(resources, 'Create', { ref, object: toJson(pod) });

  // A watch that starts at the list's version misses nothing that happened since.
  const field_selector = 'metadata.name=grpc-example';
  for await (const { events } of resources.Watch({ ref, resource_version, field_selector })) {
    if (events.length === 0) continue;
    console.log(`pods: ${events[0].type} ${JSON.parse(events[0].object).metadata.name}`);
    break;
  }
  await call(resources, 'Delete', { ref: { ...ref, name: 'grpc-example' } });
}

/** Resolves once this candidate leads. It stays the leader for as long as it renews its lease. */
async function campaign(candidate) {
  const leases = connect(flotilla.v1.Lease, 'API');
  const { ID, TTL } = await call(leases, 'LeaseGrant', { TTL: 5 });
  const keepAlive = leases.LeaseKeepAlive();
  keepAlive.on('data', (answer) => answer.TTL === '0' && console.error(`the lease of ${candidate} has expired`));
  keepAlive.on('error', (error) => console.error(`${candidate} can't renew its lease: ${error.message}`));
  const timer = setInterval(() => keepAlive.write({ ID }), (TTL * 1000) / 3);

  const request = { name: Buffer.from('grpc-example'), lease: ID, value: Buffer.from(candidate) };
  const { leader } = await call(connect(flotilla.v1.Election, 'API'), 'Campaign', request);
  console.log(`election: ${candidate} leads`);
  return {
    fence: { key: leader.key, create_revision: leader.rev },
    stopRenewing: () => clearInterval(timer),
    resign: () => call(leases, 'LeaseRevoke', { ID }),
  };
}

async function electAndWrite(resources) {
  const ref = { version: 'v1', resource: 'configmaps', namespace: 'default', name: 'grpc-example' };
  // Server-side apply creates the ConfigMap or updates it.
  const apply = { ref, content_type: 'application/apply-patch+yaml', field_manager: 'grpc-example' };
  const write = async (writer, { fence }) => {
    const patch = toJson({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: ref.name }, data: { writer } });
    try {
      await call(resources, 'Patch', { ...apply, patch, fence });
      console.log(`write by ${writer}: done`);
    } catch (error) {
      const [status] = error.metadata?.get('flotilla-status-bin') ?? [];
      if (!status || JSON.parse(status).reason !== 'LeaderFenced') throw error;
      console.log(`write by ${writer}: LeaderFenced`);
    }
  };

  const alice = await campaign('alice');
  await write('alice', alice);

  // Alice hangs. Her lease expires within 5 s and Bob wins, but she still believes that she leads.
  alice.stopRenewing();
  const bob = await campaign('bob');
  await write('bob', bob);
  await write('alice', alice);

  await call(resources, 'Delete', { ref, fence: bob.fence });
  bob.stopRenewing();
  await bob.resign();
}

const resources = connect(flotilla.v1.Resources, 'API');
await putAndWatchKey();
await listAndWatchPods(resources);
await electAndWrite(resources);
// The open streams would keep the process alive.
process.exit(0);
