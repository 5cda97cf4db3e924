/**
 * Serves the dashboard to a browser. A browser has neither the cluster's CA nor the user's client certificate, so this
 * proxy on loopback forwards the browser's requests to the API server with the credentials of a kubeconfig.
 *
 * Every user of the machine and every web page can connect to loopback, so each path must begin with a secret that
 * appears only in the printed link. A cookie would not be safe, because browsers send cookies to all ports of a host,
 * including ports that pods publish.
 *
 * The proxy itself answers the paths below `dashboard/answers/`, with the code of Flotilla's commands.
 */
import { randomBytes, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import {
  type ClientRequest,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type ServerResponse,
  createServer,
  get,
} from 'node:http';
import { Agent, request as httpsRequest } from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import { OperatingError, limitConnections, errorMessageOf, timeoutSignal, readTail } from '@flotilla/base';
import { followKubeconfig, loadKubeconfig } from '@flotilla/base/kubeconfig';
import { ownCommand } from '../cluster-choice/hints.ts';

export interface DashboardProxy {
  /**
   * The dashboard's URL, including the secret path prefix that grants access. Until `close` is called, anyone on this
   * machine who knows it has the kubeconfig's permissions.
   */
  readonly link: string;
  close(): void;
}

const requestHeaders = /^(accept|content-type|content-length|if-none-match|user-agent|sec-websocket-.*)$/;
const responseHeaders = /^(content-type|content-length|cache-control|etag|warning|sec-websocket-.*)$/;
const upgradeHeaders = { connection: 'Upgrade', upgrade: 'websocket' };

/**
 * Starts the dashboard proxy on 127.0.0.1. Errors from `loadKubeconfig` are passed on.
 * @param port the port to listen on. Default: any free port.
 * @throws OperatingError `DASHBOARD_UNUSABLE` if the kubeconfig's server URL is not supported or the port cannot be
 *   bound
 */
export async function startDashboardProxy(kubeconfig: string, port = 0): Promise<DashboardProxy> {
  const access = await loadKubeconfig(kubeconfig);
  const { server: apiServer, tls, token } = access;
  if (!apiServer.startsWith('https://'))
    throw new OperatingError('DASHBOARD_UNUSABLE', `the server of ${kubeconfig} must begin with https://`);
  if (new URL(apiServer).pathname !== '/')
    throw new OperatingError('DASHBOARD_UNUSABLE', `the server of ${kubeconfig} must have no path`);
  const agent = new Agent({
    keepAlive: true,
    ca: tls?.ca,
    cert: tls?.cert,
    key: tls?.key,
    ...(tls?.serverName && { servername: tls.serverName }),
  });
  const prefix = `/${randomBytes(16).toString('base64url')}/`;

  const hasSecret = ({ url = '' }: IncomingMessage): boolean =>
    timingSafeEqual(Buffer.from(url.slice(0, prefix.length).padEnd(prefix.length), 'latin1'), Buffer.from(prefix));
  /** Starts forwarding the browser's request to the API server. */
  const forward = ({ url = '', method, headers }: IncomingMessage, more = {}): ClientRequest => {
    const sent = { ...chosen(headers, requestHeaders), ...more, ...(token && { authorization: `Bearer ${token}` }) };
    return httpsRequest(apiServer, { agent, method, path: url.slice(prefix.length - 1), headers: sent });
  };

  const server = createServer((request, response) => {
    const [, question] = /^dashboard\/answers\/(.*)/.exec(request.url?.slice(prefix.length) ?? '') ?? [];
    if (!hasSecret(request))
      refuse(response, 403, `This link is not valid, or not any more. \`${ownCommand} dashboard\` prints a new one.`);
    else if (question === undefined) relayResponse(request.pipe(forward(request)), response);
    else
      sendAnswer(question, kubeconfig, response).catch((error: unknown) =>
        refuse(response, 502, errorMessageOf(error)),
      );
  });
  server.on('upgrade', (request: IncomingMessage, socket: Socket) => {
    socket.on('error', () => socket.destroy());
    if (hasSecret(request)) relayWebSocket(forward(request, upgradeHeaders).end(), socket);
    else socket.destroy();
  });
  const connections = limitConnections(server, { name: 'dashboard', isProxy: true });

  try {
    await once(server.listen(port, '127.0.0.1'), 'listening');
  } catch (cause) {
    throw new OperatingError(
      'DASHBOARD_UNUSABLE',
      `the dashboard can't listen (${errorMessageOf(cause)}): choose another --port`,
      { cause },
    );
  }
  const renewals = followKubeconfig(kubeconfig, access, (credential) => Object.assign(agent.options, credential));
  return {
    link: `http://127.0.0.1:${(server.address() as AddressInfo).port}${prefix}dashboard/`,
    close() {
      renewals?.cancel();
      server.close();
      connections.destroyAll();
      agent.destroy();
    },
  };
}

/**
 * Returns the API server's reason for not serving the dashboard, such as a disabled add-on. Returns undefined if the
 * dashboard is served, or if the API server does not respond.
 */
export function whyUnavailable({ link }: DashboardProxy): Promise<string | undefined> {
  return new Promise((resolve) => {
    get(link, { agent: false, signal: timeoutSignal(3_000) }, (answer) =>
      resolve(answer.statusCode === 503 ? readTail(answer) : void answer.resume()),
    ).on('error', () => resolve(undefined));
  });
}

function chosen(headers: IncomingHttpHeaders, names: RegExp): IncomingHttpHeaders {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => names.test(name)));
}

function refuse(response: ServerResponse, code: number, sentence: string): void {
  if (response.headersSent) response.destroy();
  else response.writeHead(code, { 'content-type': 'text/plain; charset=utf-8' }).end(sentence);
}

async function sendAnswer(question: string, kubeconfig: string, response: ServerResponse): Promise<void> {
  const gone = new AbortController();
  response.on('close', () => gone.abort());
  const { answerDashboard } = await import('./answers.ts');
  const { status, body } = await answerDashboard(question, { kubeconfig, signal: gone.signal });
  const headers = {
    'content-type': 'application/json',
    'x-content-type-options': 'nosniff',
    'cache-control': 'no-store',
  };
  response.writeHead(status, headers).end(JSON.stringify(body));
}

function relayResponse(call: ClientRequest, response: ServerResponse): void {
  response.on('close', () => call.destroy());
  call.on('error', (error) => refuse(response, 502, `The API server does not answer: ${error.message}`));
  call.on('response', (answer) => {
    if (answer.statusCode === 401) {
      const advice = `Renew them, and run \`${ownCommand} dashboard\` again.`;
      return refuse(response, 401, `The cluster no longer accepts the credentials of this link. ${advice}`);
    }
    // Every response except the dashboard's own page gets a Content-Security-Policy that forbids scripts. Pods' pages
    // are reachable through the API server's proxy, and a script in one could read the secret path prefix that grants
    // access to this proxy.
    const ownPolicy = call.path === '/dashboard/' ? answer.headers['content-security-policy']?.toString() : undefined;
    response.writeHead(answer.statusCode ?? 502, {
      ...chosen(answer.headers, responseHeaders),
      'content-security-policy': ownPolicy ?? "default-src 'none'; sandbox",
      'referrer-policy': 'no-referrer',
      'x-content-type-options': 'nosniff',
    });
    answer.on('error', () => response.destroy()).pipe(response);
  });
}

/**
 * Relays a WebSocket between the browser and the API server. If the API server rejects the upgrade, the connection is
 * simply closed, because browsers do not expose the reason to a page.
 */
function relayWebSocket(call: ClientRequest, browser: Socket): void {
  const end = (): void => void browser.destroy();
  browser.on('close', () => call.destroy());
  call.on('error', end).on('response', end);
  call.on('upgrade', (answer, server, head) => {
    const fields = Object.entries({ ...chosen(answer.headers, responseHeaders), ...upgradeHeaders });
    browser.write(
      `HTTP/1.1 101 Switching Protocols\r\n${fields.map((field) => field.join(': ')).join('\r\n')}\r\n\r\n`,
    );
    browser.write(head);
    browser.on('close', () => server.destroy());
    server.on('error', end).pipe(browser).pipe(server);
  });
}
