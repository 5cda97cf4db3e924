// Maintains a ConfigMap with the text of each Greeting: KUBECONFIG=… node greeter.mjs
import {
  configMaps,
  createApiClient,
  createInformer,
  createTaskGroup,
  createWorkQueue,
  keyOf,
  loadKubeconfig,
  runWorkers,
} from 'flotilla/client';

const greetings = { group: 'example.com', version: 'v1', kind: 'Greeting', plural: 'greetings', namespaced: true };
const access = await loadKubeconfig(process.env.KUBECONFIG);
const client = createApiClient({ ...access, transport: 'rest', fieldManager: 'greeter' });
const greetingInformer = createInformer(client, greetings);
const configMapInformer = createInformer(client, configMaps, { labelSelector: 'made-by=greeter' });

async function reconcile(key, signal) {
  const greeting = greetingInformer.get(key);
  // The garbage collector removes the ConfigMap of a deleted Greeting.
  if (!greeting || greeting.metadata.deletionTimestamp) return;
  const { namespace, name, uid } = greeting.metadata;
  const owner = { apiVersion: 'example.com/v1', kind: 'Greeting', name, uid, controller: true };
  const body = {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { namespace, name, labels: { 'made-by': 'greeter' }, ownerReferences: [owner] },
    data: { text: `${greeting.spec.word}, ${greeting.spec.to}!` },
  };
  // Server-side apply creates or updates the object, and is a no-op if nothing differs.
  const apply = { type: 'application/apply-patch+yaml', force: true, body };
  await client.resource(configMaps).patch({ namespace, name }, apply, { signal });
}

const tasks = createTaskGroup();
const queue = createWorkQueue();
// A Greeting and its ConfigMap have the same key: NAMESPACE/NAME.
const enqueue = (object) => queue.add(keyOf(object));
for (const informer of [greetingInformer, configMapInformer]) {
  informer.onChange({ added: enqueue, updated: enqueue, deleted: enqueue });
  informer.start(tasks);
  await informer.waitForSync(tasks.signal);
}
await runWorkers(queue, { workers: 2, reconcile, signal: tasks.signal, logger: console });
