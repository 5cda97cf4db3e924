/** Test helpers that start members with TLS, and send them gRPC calls, HTTP requests and bare handshakes. */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { type ConnectionOptions, type TLSSocket, connect as connectTls, createSecureContext } from 'node:tls';
import type { Test } from 'tap';
import { type LogFields, type Logger, silentLogger } from '@flotilla/base';
import { type Store, type StoreOptionValues, storeSettings, startStore } from '@flotilla/store-server';
import { type ChannelContext, type ChannelTls, connectService, kvService, openChannel } from '@flotilla/wire';
import type { PairFiles } from '@flotilla/wire/test/support/certificates';
import type { ClusterPlan } from './cluster.ts';

/** Returns a logger that appends each info, warning and error line to `lines`. */
export function recordingLogger(lines: string[]): Logger {
  const log = (message: string, fields?: LogFields): void => {
    lines.push(`${message} ${JSON.stringify(fields ?? {})}`);
  };
  const logger: Logger = { ...silentLogger, info: log, warn: log, error: log, child: () => logger };
  return logger;
}

export const pem = ({ cert, key }: PairFiles): { cert: string; key: string } => ({
  cert: readFileSync(cert, 'utf8'),
  key: readFileSync(key, 'utf8'),
});

/** TLS options for a client that accepts any server certificate. */
export const unverified: ChannelContext = {
  context: createSecureContext(),
  checkServerIdentity: () => undefined,
  verifies: false,
};

/** Puts a key, and returns `ok` on success or the name of the error, such as `RpcError`. */
export async function put(target: string, tls?: ChannelTls | ChannelContext): Promise<string> {
  const channel = openChannel({ target, ...(tls && { tls }) });
  try {
    await connectService(channel, kvService).Put({ key: Buffer.from('a'), value: Buffer.from('b') });
    return 'ok';
  } catch (error) {
    return (error as { name: string }).name;
  } finally {
    channel.close();
  }
}

/** Performs a TLS handshake. Resolves with the connected socket, or rejects with the handshake error. */
export async function shake(target: string, options: ConnectionOptions): Promise<TLSSocket> {
  const [host = '', port] = target.split(':');
  const socket = connectTls({ host, port: Number(port), ...options });
  await once(socket, 'secureConnect');
  return socket;
}

export async function readCertificateSerial(target: string, options: ConnectionOptions): Promise<string> {
  const socket = await shake(target, options);
  const { serialNumber = '' } = socket.getPeerX509Certificate() ?? {};
  socket.destroy();
  return serialNumber;
}

export const serialIn = (file: string): string => new X509Certificate(readFileSync(file)).serialNumber;

export async function get(url: string, options: https.RequestOptions = {}): Promise<string> {
  const request = (url.startsWith('https:') ? https : http).get(url, { agent: false, ...options });
  const [response] = (await once(request, 'response')) as [http.IncomingMessage];
  let body = '';
  for await (const chunk of response.setEncoding('utf8')) body += chunk as string;
  return `${response.statusCode} ${body}`;
}

/** Returns a copy of the plan with additional options for each member. */
export function withOptions(plan: ClusterPlan, of: (i: number) => Partial<StoreOptionValues>): ClusterPlan {
  const members = plan.members.map((member, i) => ({ ...member, options: { ...member.options, ...of(i) } }));
  return { ...plan, members };
}

/** Returns a copy of the plan in which all peer URLs use https. */
export function withHttpsPeers(plan: ClusterPlan): ClusterPlan {
  return withOptions(plan, (i) => {
    const { options = {} } = plan.members[i] ?? {};
    return {
      'listen-peer-urls': secured(options['listen-peer-urls']),
      'initial-advertise-peer-urls': secured(options['initial-advertise-peer-urls']),
      'initial-cluster': (options['initial-cluster'] ?? '').replaceAll('http:', 'https:'),
    };
  });
}

function secured(urls: readonly string[] = []): string[] {
  return urls.map((url) => url.replace('http:', 'https:'));
}

export async function startMembers(
  t: Test,
  plan: ClusterPlan,
  optionsOf: (i: number) => Partial<StoreOptionValues> = () => ({}),
): Promise<{ readonly servers: Store[]; readonly logs: readonly string[][] }> {
  const logs = plan.members.map((): string[] => []);
  const servers = await Promise.all(
    plan.members.map(({ options }, i) =>
      startStore({ settings: storeSettings({ ...options, ...optionsOf(i) }), logger: recordingLogger(logs[i] ?? []) }),
    ),
  );
  t.teardown(async () => {
    await Promise.all(servers.map((store) => store.close()));
    await plan.clean();
  });
  return { servers, logs };
}
