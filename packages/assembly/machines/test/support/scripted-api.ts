/** Provides a machine whose only API server stores documents by their paths, so that a test decides what it answers. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { relative } from 'node:path';
import { json } from 'node:stream/consumers';
import { nodeCertificateFile, rememberApiServers, writeMachineRecord } from '@flotilla/cluster';
import { createFiles } from '@flotilla/base/test/support/bench';
import type { Test } from 'tap';
import { createContext, createPki, workerRecord } from './bench.ts';

export async function serveScriptedApi(t: Test, { host = '127.0.0.1', port = 0, names = [] as string[] } = {}) {
  const context = createContext(t);
  const { state } = context;
  await createPki(state.pki, { api: names });
  const read = (name: string): string => readFileSync(`${state.pki}/${name}`, 'utf8');
  const [cert, key] = [read('api.crt'), read('api.key')];
  /** The answer for each path: a document, an error status, or a function that returns one of them. */
  const answers = new Map<string, unknown>([['/readyz', {}]]);
  async function respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const [path = ''] = (request.url ?? '').split('?');
    if (request.method === 'PUT') answers.set(path, await json(request).catch(() => answers.get(path)));
    const stored = answers.get(path) ?? 404;
    const answer: unknown = typeof stored === 'function' ? stored() : stored;
    response.writeHead(typeof answer === 'number' ? answer : 200).end(JSON.stringify(answer));
  }
  const https = createServer({ cert, key }, (request, response) => void respond(request, response)).listen(port, host);
  t.teardown(() => https.close().closeAllConnections());
  await once(https, 'listening');
  const address = `127.0.0.1:${(https.address() as AddressInfo).port}`;
  const server = `https://${address}`;
  writeMachineRecord(state, workerRecord);
  rememberApiServers(state.apiServers, [address]);
  createFiles(state.root, {
    [relative(state.root, nodeCertificateFile(state, workerRecord.nodeName))]: cert + key,
    kubeconfig: JSON.stringify({
      'current-context': 'c',
      contexts: [{ name: 'c', context: { cluster: 'c', user: 'u' } }],
      clusters: [{ name: 'c', cluster: { server, 'certificate-authority-data': btoa(read('ca.crt')) } }],
      users: [{ name: 'u', user: {} }],
    }),
  });
  return { context, answers, server };
}
