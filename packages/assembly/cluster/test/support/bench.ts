/** Provides the context in which tests start a component, and a server for it to talk to. */
import { once } from 'node:events';
import { type RequestListener, createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { ApiClient } from '@flotilla/api-client';
import { silentLogger, systemClock } from '@flotilla/base';
import { createDirectory } from '@flotilla/base/test/support/bench';
import type { Test } from 'tap';
import type { AdminClients, ComponentContext } from '../../dist/manager/component.js';

/** Returns a minimal component context. If `api` is given, it is shared as the administrator's API client. */
export function componentContext(api?: ApiClient, more: Partial<ComponentContext> = {}): ComponentContext {
  const shared = api ? { admin: { api } as AdminClients } : {};
  return { env: {}, clock: systemClock, logger: () => silentLogger, shared, ...more };
}

/** Serves HTTP on loopback until the test ends. Returns the URL, and a kubeconfig file with the token `secret`. */
export async function serveHttp(t: Test, listener: RequestListener) {
  const http = createServer(listener).listen(0, '127.0.0.1');
  await once(http, 'listening');
  t.teardown(() => http.close().closeAllConnections());
  const server = `http://127.0.0.1:${(http.address() as AddressInfo).port}`;
  const kubeconfig = JSON.stringify({
    'current-context': 'c',
    contexts: [{ name: 'c', context: { cluster: 'c', user: 'u' } }],
    clusters: [{ name: 'c', cluster: { server } }],
    users: [{ name: 'u', user: { token: 'secret' } }],
  });
  return { server, kubeconfig: `${createDirectory(t, { kubeconfig })}/kubeconfig` };
}
