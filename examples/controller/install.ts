import { createApiClient, customResourceDefinitions, findCredentials } from 'flotilla/client';
import { greetings } from './greeting.js';

const client = createApiClient({ ...(await findCredentials()), transport: 'auto' });
const definitions = client.resource(customResourceDefinitions);
const { metadata } = await definitions.apply(greetings.definition);
// Wait until the API server serves the new kind, which it does a moment after it has stored the definition.
for await (const { object } of definitions.watch({ fieldSelector: `metadata.name=${metadata.name}` })) {
  if (object.status?.conditions?.some(({ type, status }) => type === 'Established' && status === 'True')) break;
}
client.close();
