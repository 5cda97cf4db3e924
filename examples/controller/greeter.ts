// Maintains a ConfigMap with the text of each Greeting.
import { configMaps, controllerReference, runController } from 'flotilla/client';
import { greetings } from './greeting.js';

await runController({
  name: 'greeter',
  kind: greetings,
  owns: [configMaps],
  async reconcile(greeting, { client, recorder }) {
    const { namespace, name, deletionTimestamp } = greeting.metadata;
    if (deletionTimestamp) return;
    const text = `${greeting.spec.word}, ${greeting.spec.to}!`;
    const metadata = { namespace, name, ownerReferences: [controllerReference(greeting)] };
    const configMap = { apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { text } };
    await client.resource(configMaps).apply(configMap, { force: true });
    recorder.record(greeting, { type: 'Normal', reason: 'Greeted', message: text });
  },
});
