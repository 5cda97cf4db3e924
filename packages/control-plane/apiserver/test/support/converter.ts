/**
 * A CRD conversion webhook for tests. It converts between v1, which has `spec.hostPort`, and v2, which has `spec.host`
 * and `spec.port`. Both have `spec.note`.
 */
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { Authority } from './certificates.ts';

interface Thing {
  readonly apiVersion: string;
  readonly metadata: object;
  readonly spec?: {
    readonly hostPort?: string;
    readonly host?: string;
    readonly port?: string;
    readonly note?: string;
  };
}

interface Review {
  readonly request: { readonly uid: string; readonly desiredAPIVersion: string; readonly objects: readonly Thing[] };
}

export interface Converter {
  readonly url: string;
  /** The number of objects in each ConversionReview that the webhook has received. */
  readonly asked: number[];
  stop(): Promise<void>;
}

function converted(thing: Thing, apiVersion: string): Thing {
  const { note, ...address } = thing.spec ?? {};
  if (note !== undefined && Object.keys(address).length === 0) return { ...thing, apiVersion };
  const { hostPort = '', host = '', port = '' } = thing.spec ?? {};
  const [first = '', second = ''] = hostPort.split(':');
  const spec = apiVersion.endsWith('/v1') ? { hostPort: `${host}:${port}` } : { host: first, port: second };
  return { ...thing, apiVersion, spec: { ...spec, note } };
}

export async function startConverter(authority: Authority): Promise<Converter> {
  const identity = await authority.server([{ type: 'ip', value: '127.0.0.1' }]);
  const asked: number[] = [];
  const server = createServer(identity, (request, response) => {
    const parts: Buffer[] = [];
    request.on('data', (part: Buffer) => parts.push(part));
    request.on('end', () => {
      const { uid, desiredAPIVersion, objects } = (JSON.parse(Buffer.concat(parts).toString()) as Review).request;
      asked.push(objects.length);
      const convertedObjects = objects.map((object) => converted(object, desiredAPIVersion));
      const type = { apiVersion: 'apiextensions.k8s.io/v1', kind: 'ConversionReview' };
      response.end(JSON.stringify({ ...type, response: { uid, result: { status: 'Success' }, convertedObjects } }));
    });
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return {
    url: `https://127.0.0.1:${(server.address() as AddressInfo).port}/convert`,
    asked,
    async stop() {
      server.closeAllConnections();
      server.close();
      await once(server, 'close');
    },
  };
}
