/**
 * Implements `flotilla docker-env`, which serves Docker's Swarm API on a Unix socket. Anyone who can open the socket
 * has the kubeconfig's permissions, so the socket is in a directory that only the user can access.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, lstatSync, mkdirSync, openSync, readFileSync, rmSync } from 'node:fs';
import { type RequestListener, createServer, request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { namespaces } from '@flotilla/api';
import { type ApiClient, createRestClient, isAlreadyExists, isForbidden, loadKubeconfig } from '@flotilla/api-client';
import { type RestConnection, openRestConnection, readText } from '@flotilla/api-client/rest';
import { OperatingError, systemClock, poll, repeat } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { enableCompose } from '@flotilla/compose';
import { engineListener, swarmNamespace } from '@flotilla/compose/swarm';

interface Engine {
  /** The absolute path of the kubeconfig whose credentials the server uses. */
  readonly kubeconfig: string;
  readonly socket: string;
  readonly signal: AbortSignal;
}

const stopPath = '/flotilla/stop';
const checkIntervalMs = 30_000;
/** The socket server exits after this many consecutive health checks of its cluster have failed. */
const maxMissedChecks = 20;

/**
 * Returns the path of the Docker API socket for a kubeconfig, and creates its directory. Each kubeconfig has a
 * different socket.
 * @throws OperatingError `SOCKET_UNUSABLE` if the directory is not private to the user
 */
export function dockerSocketPath(kubeconfig: string, env: Readonly<Record<string, string | undefined>>): string {
  const uid = process.getuid?.();
  const directory = join(env['XDG_RUNTIME_DIR'] || tmpdir(), `flotilla-docker-${uid}`);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  const stats = lstatSync(directory);
  if (!stats.isDirectory() || stats.uid !== uid || (stats.mode & 0o077) !== 0) {
    throw new OperatingError(
      'SOCKET_UNUSABLE',
      `${directory} must be a directory that only you can enter: remove it, or set XDG_RUNTIME_DIR`,
    );
  }
  return join(directory, `${createHash('sha256').update(kubeconfig).digest('hex').slice(0, 12)}.sock`);
}

/** Sends an HTTP request to a Unix socket. Returns true if a server responds. */
function ask(socketPath: string, method: string, path: string): Promise<boolean> {
  return new Promise((resolve) => {
    request({ socketPath, method, path, agent: false }, (response) =>
      response.resume().once('close', () => resolve(true)),
    )
      .once('error', () => resolve(false))
      .end();
  });
}

const isServed = (socket: string): Promise<boolean> => ask(socket, 'GET', '/_ping');

async function prepareCluster({ kubeconfig, signal }: Engine): Promise<void> {
  const { client } = await connector(kubeconfig)();
  try {
    await enableCompose(client, signal);
    const namespace = { apiVersion: 'v1', kind: 'Namespace', metadata: { name: swarmNamespace }, spec: {} } as const;
    await client
      .resource(namespaces)
      .create(namespace, { signal })
      .catch((error: unknown) => {
        if (!isAlreadyExists(error) && !isForbidden(error)) throw error;
      });
  } finally {
    client.close();
  }
}

/**
 * Starts the Docker API server as a background process, unless it is already running.
 * @throws OperatingError `SOCKET_UNUSABLE` if the server exits before it serves the socket
 */
export async function startEngine(engine: Engine): Promise<void> {
  const { kubeconfig, socket, signal } = engine;
  await prepareCluster(engine);
  if (await isServed(socket)) return;
  const logFile = `${socket}.log`;
  const log = openSync(logFile, 'w', 0o600);
  const args = [...process.argv.slice(1, 2), 'docker-env', '--foreground', '--kubeconfig', kubeconfig];
  const child = spawn(process.execPath, args, { detached: true, stdio: ['ignore', 'ignore', log] });
  closeSync(log);
  child.unref();
  const hasStarted = async (): Promise<boolean> => {
    const hasEnded = (child.exitCode ?? child.signalCode) !== null;
    if (await isServed(socket)) return true;
    if (hasEnded)
      throw new OperatingError(
        'SOCKET_UNUSABLE',
        `the server of ${socket} did not start: ${readFileSync(logFile, 'utf8').trim()}`,
      );
    return false;
  };
  await poll(hasStarted, { clock: systemClock, signal, interval: 50 });
}

export async function stopEngine({ socket }: Engine): Promise<void> {
  await ask(socket, 'POST', stopPath);
  for (const file of [socket, `${socket}.log`]) rmSync(file, { force: true });
}

/**
 * Serves the Docker API on the socket until the signal is aborted, `docker-env --stop` is run, or the cluster stops
 * responding.
 * @throws OperatingError `SOCKET_UNUSABLE` if another process already serves the socket
 */
export async function serveEngine(
  engine: Engine,
  { version, onListening }: { readonly version: string; readonly onListening: () => void },
): Promise<void> {
  const { kubeconfig, socket } = engine;
  await prepareCluster(engine);
  if (await isServed(socket))
    throw new OperatingError(
      'SOCKET_UNUSABLE',
      `${socket} is served already: \`flotilla docker-env --stop\` ends that`,
    );
  const stop = new AbortController();
  const signal = AbortSignal.any([engine.signal, stop.signal]);
  const connect = connector(kubeconfig);
  const swarm = engineListener({ connect, version });
  const listener: RequestListener = (incoming, response) =>
    incoming.method === 'POST' && incoming.url === stopPath ? stop.abort() : swarm(incoming, response);
  rmSync(socket, { force: true });
  const server = createServer(listener).listen(socket);
  await once(server, 'listening');
  onListening();
  const answers = async (): Promise<boolean> => {
    const { connection } = await connect();
    await readText(connection.server, await connection.send({ method: 'GET', path: '/version', signal }));
    return true;
  };
  let missed = 0;
  const check = async () => {
    if (missed === maxMissedChecks) return 'stop' as const;
    missed = (await answers().catch(() => false)) ? 0 : missed + 1;
    return undefined;
  };
  await repeat(check, { clock: systemClock, signal, periodMs: checkIntervalMs });
  server.close().closeAllConnections();
}

/**
 * Returns a function that provides an API client for the kubeconfig. It creates a new client whenever the file has
 * changed, for example after a certificate renewal.
 */
function connector(kubeconfig: string) {
  let last: { readonly text: string; readonly client: ApiClient; readonly connection: RestConnection } | undefined;
  return async () => {
    const text = readFileSync(kubeconfig, 'utf8');
    if (last?.text === text) return last;
    const access = await loadKubeconfig(kubeconfig);
    const client = createRestClient({ ...access, fieldManager: 'docker' });
    return (last = { text, client, connection: openRestConnection({ ...access, userAgent: 'docker' }) });
  };
}
