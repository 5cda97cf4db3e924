/** Provides a machine whose only API server serves an in-memory cluster over HTTPS, and records who asks for what. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { relative } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TLSSocket } from 'node:tls';
import { ApiError, certificateSigningRequests } from '@flotilla/api';
import { type ApiClient, createMemoryServer } from '@flotilla/api-client';
import { type MachineRecord, nodeCertificateFile, rememberApiServers, writeMachineRecord } from '@flotilla/cluster';
import { createFiles } from '@flotilla/base/test/support/bench';
import type { Test } from 'tap';
import { createContext, createPki, merge } from './bench.ts';

interface Call {
  /** The bearer token, or the client certificate's name: `admin` or `node`. */
  readonly user: string | undefined;
  readonly method: string;
  readonly path: string;
}

const resourcePath = /^\/(?:api|apis\/([^/]+))\/([^/]+)(?:\/namespaces\/([^/]+))?\/([^/]+)(?:\/([^/]+))?$/;

async function askMemory({ transport }: ApiClient, request: IncomingMessage, response: ServerResponse) {
  const { pathname, searchParams } = new URL(request.url ?? '', 'https://api');
  const [, group = '', version = '', namespace, resource = '', name] = resourcePath.exec(pathname) ?? [];
  const ref = { group, version, namespace, resource, name };
  const body = JSON.parse((await text(request)) || '{}') as object;
  if (pathname === '/readyz' || pathname === '/livez') return {};
  if (request.method === 'POST') return transport.create(ref, body, {});
  if (request.method === 'DELETE') return transport.delete(ref, body, {});
  if (request.method === 'PATCH') return transport.patch(ref, merge(body), {});
  if (name !== undefined) return transport.get(ref, {});
  // A watch stays open, and never has an event.
  if (searchParams.has('watch')) return once(response, 'close');
  const { items, ...metadata } = await transport.list(ref, {
    fieldSelector: searchParams.get('fieldSelector') ?? undefined,
  });
  return { metadata, items };
}

/**
 * Creates the machine. It is set up for an external etcd, so that no command connects to a store member.
 * @param names additional SANs of the API server's certificate
 */
export async function createMemoryMachine(t: Test, record: MachineRecord, names: readonly string[] = []) {
  const [context, api] = [createContext(t), createMemoryServer().client()];
  const { state } = context;
  await createPki(state.pki, { api: names, admin: [], node: [] });
  const read = (name: string): string => readFileSync(`${state.pki}/${name}`, 'utf8');
  const issued = read('admin.crt');
  const script = {
    /** Runs before each response, and may throw an `ApiError` to refuse the call. */
    intercept: (_call: Call, _response: ServerResponse): unknown => undefined,
    /** The status that each CertificateSigningRequest gets. */
    verdict: { certificate: btoa(issued) } as object,
  };
  const calls: Call[] = [];
  async function answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = '', url = '', headers } = request;
    const { subject } = (request.socket as TLSSocket).getPeerCertificate();
    const user = headers.authorization?.slice('Bearer '.length) ?? subject?.CN?.toString();
    const call = { user, method, path: url.replace(/\?.*/, '') };
    calls.push(call);
    await script.intercept(call, response.setHeader('content-type', 'application/json'));
    const result = await askMemory(api, request, response);
    if (method === 'POST') {
      const requests = api.resource(certificateSigningRequests);
      const subresource = 'conditions' in script.verdict ? 'approval' : 'status';
      for (const { metadata } of (await requests.list()).items)
        await requests.patch(metadata, merge({ status: script.verdict }), { subresource });
    }
    response.end(JSON.stringify(result));
  }
  const tls = { cert: read('api.crt'), key: read('api.key'), requestCert: true, rejectUnauthorized: false };
  const https = createServer(tls, (request, response) => {
    answer(request, response).catch((error: unknown) =>
      error instanceof ApiError ? response.writeHead(error.code).end(JSON.stringify(error.status)) : response.destroy(),
    );
  });
  t.teardown(() => https.close().closeAllConnections());
  await once(https.listen(0, '127.0.0.1'), 'listening');
  const { port } = https.address() as AddressInfo;
  const [address, authority] = [`127.0.0.1:${port}`, read('ca.crt')];
  const server = `https://${address}`;
  writeMachineRecord(state, record);
  rememberApiServers(state.apiServers, [address]);
  createFiles(state.root, {
    [relative(state.root, nodeCertificateFile(state, record.nodeName))]: read('node.crt') + read('node.key'),
    'pki/datastore.json': '{"endpoints":[]}',
    kubeconfig: JSON.stringify({
      'current-context': 'c',
      contexts: [{ name: 'c', context: { cluster: 'c', user: 'u' } }],
      clusters: [{ name: 'c', cluster: { server, 'certificate-authority-data': btoa(authority) } }],
      users: [{ name: 'u', user: {} }],
    }),
  });
  return { context, state, api, script, calls, port, address, server, authority, issued };
}
