import { readFileSync } from 'node:fs';
import grpc from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';

const { env } = process;
const definition = loadSync('flotilla/resources.proto', { includeDirs: [env.FLOTILLA_PROTO_DIR], defaults: true });
const { Resources } = grpc.loadPackageDefinition(definition).flotilla.v1;
const files = ['CACERT', 'KEY', 'CERT'].map((name) => readFileSync(env[`FLOTILLA_API_${name}`]));
const options = { 'grpc.ssl_target_name_override': env.FLOTILLA_API_SERVER_NAME };
const api = new Resources(env.FLOTILLA_API_ENDPOINT, grpc.credentials.createSsl(...files), options);

for await (const { events } of api.Watch({ ref: { version: 'v1', resource: 'nodes' }, timeoutSeconds: 3 })) {
  for (const { type, object } of events) console.log(type, JSON.parse(object).metadata.name);
}
