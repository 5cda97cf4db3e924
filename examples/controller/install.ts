import { createApiClient, customResourceDefinitions, findCredentials } from 'flotilla/client';
import { greetings } from './greeting.js';

const client = createApiClient({ ...(await findCredentials()), transport: 'auto' });
await client.resource(customResourceDefinitions).apply(greetings.definition);
client.close();
