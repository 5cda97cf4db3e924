/**
 * Starts the two API servers that are compared, Flotilla's and the real `apiextensions-apiserver`, each with its own
 * etcd.
 */
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { Agent, request as httpsRequest } from 'node:https';
import type { IncomingMessage } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startApiServer } from '@flotilla/apiserver';
import { until } from '@flotilla/base/test/support/until';
import { startExtensionServer } from '#support/extension-server.js';
import { selfSigned, startEtcd } from '../../../integration/components/api-server.ts';

export type Json = Readonly<Record<string, unknown>>;

export interface Request {
  readonly method: string;
  readonly path: string;
  readonly body?: unknown;
  readonly type?: string;
}

export interface Answer {
  readonly code: number;
  readonly json: Json;
}

export type Ask = (request: Request) => Promise<Answer>;

export interface Sides {
  readonly ours: Ask;
  readonly theirs: Ask;
  stop(): Promise<void>;
}

export async function startSides(): Promise<Sides> {
  const directory = await mkdtemp(join(tmpdir(), 'flotilla-custom-'));
  const identity = await selfSigned('CN=admin, O=system:masters');
  const stores = [await startEtcd(join(directory, 'a')), await startEtcd(join(directory, 'b'))] as const;
  const [own, other] = stores;
  const server = await startApiServer({
    etcdServers: [own.endpoint],
    securePort: 0,
    tlsCert: identity.cert,
    tlsKey: identity.key,
    clientCa: identity.cert,
    compactionIntervalMs: 0,
  });
  const real = await startExtensionServer({
    folder: join(directory, 'real'),
    etcdServers: [other.endpoint],
    trust: { clientCa: identity.cert },
  });
  // Skip certificate verification, because the real server generates its own certificate.
  const agent = new Agent({ keepAlive: true, rejectUnauthorized: false, ...identity });
  const askAt =
    (port: number): Ask =>
    (request) =>
      send(agent, port, request);
  const theirs = askAt(real.port);
  await until(async () => (await theirs({ method: 'GET', path: definitions }).catch(() => undefined))?.code, {
    equals: 200,
  });
  return {
    ours: askAt(Number(server.address.split(':')[1])),
    theirs,
    async stop() {
      agent.destroy();
      await Promise.all([server.close(), real.stop()]);
      for (const store of stores) {
        store.process.kill('SIGKILL');
        await once(store.process, 'exit');
      }
      await rm(directory, { recursive: true, force: true });
    },
  };
}

export const definitions = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions';

async function send(agent: Agent, port: number, { method, path, body, type }: Request): Promise<Answer> {
  const text = body === undefined ? undefined : JSON.stringify(body);
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const headers = text === undefined ? {} : { 'content-type': type ?? 'application/json' };
    const request = httpsRequest(
      { agent, host: '127.0.0.1', port, path, method, servername: 'localhost', headers },
      resolve,
    );
    request.on('error', reject);
    request.end(text);
  });
  let answer = '';
  for await (const chunk of response) answer += String(chunk);
  return { code: response.statusCode ?? 0, json: (answer.startsWith('{') ? JSON.parse(answer) : {}) as Json };
}
