/** Starts a real API server on a real etcd for a test, with static tokens for the test users. */
import 'reflect-metadata';
import { type ChildProcess, spawn } from 'node:child_process';
import { webcrypto } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ApiClient, type ApiClientOptions, createApiClient } from '@flotilla/api-client';
import { type ApiServerOptions, type RunningApiServer, startApiServer } from '@flotilla/apiserver';
import * as x509 from '@peculiar/x509';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';

export type TransportName = 'grpc' | 'rest';

export const tokens = {
  admin: 't-admin',
  'system:kube-controller-manager': 't-kcm',
  'system:node:n1': 't-n1',
  prometheus: 't-prometheus',
} as const;
type TestUser = keyof typeof tokens;

export interface TestApiServer {
  readonly url: string;
  /**
   * The CA certificate, in PEM, that verifies the server's certificate. The server's certificate is issued for
   * `localhost`.
   */
  readonly authority: string;
  /** Returns a new client with its own connection. The default user, `admin`, has all permissions. */
  client(transport: TransportName, user?: TestUser, grpcEngine?: ApiClientOptions['grpcEngine']): ApiClient;
  /** Stops the API server and starts a new one with the same port and store. */
  restart(): Promise<void>;
  stop(): Promise<void>;
}

export async function startTestApiServer(options: Partial<ApiServerOptions> = {}): Promise<TestApiServer> {
  const directory = await mkdtemp(join(tmpdir(), 'flotilla-components-'));
  const etcd = await startEtcd(directory);
  const certificate = await selfSigned();
  const text = [
    't-admin,admin,1,"system:masters"',
    't-kcm,system:kube-controller-manager,2',
    't-n1,system:node:n1,3,"system:nodes"',
    't-prometheus,prometheus,4,"system:monitoring"',
    '',
  ].join('\n');
  const start = (securePort: number): Promise<RunningApiServer> =>
    startApiServer({
      etcdServers: [etcd.endpoint],
      securePort,
      tlsCert: certificate.cert,
      tlsKey: certificate.key,
      tokenFile: { path: 'tokens.csv', text },
      serviceClusterIpRange: '127.96.0.0/24',
      compactionIntervalMs: 0,
      ...options,
    });
  let server = await start(0);
  const clients: ApiClient[] = [];
  return {
    url: `https://${server.address}`,
    authority: certificate.cert,
    client(transport, user = 'admin', grpcEngine) {
      const tls = { ca: certificate.cert, serverName: 'localhost' };
      const client = createApiClient({
        transport,
        grpcEngine,
        server: `https://${server.address}`,
        tls,
        token: tokens[user],
      });
      clients.push(client);
      return client;
    },
    async restart() {
      const port = Number(server.address.split(':')[1]);
      await server.close();
      server = await start(port);
    },
    async stop() {
      for (const client of clients) client.close();
      await server.close();
      etcd.process.kill('SIGKILL');
      await once(etcd.process, 'exit');
      await rm(directory, { recursive: true, force: true });
    },
  };
}

export async function startEtcd(
  directory: string,
): Promise<{ readonly endpoint: string; readonly process: ChildProcess }> {
  const [client, peer] = [`http://127.0.0.1:${await reservePort()}`, `http://127.0.0.1:${await reservePort()}`];
  const flags = {
    'data-dir': directory,
    name: 'one',
    'initial-cluster': `one=${peer}`,
    'listen-client-urls': client,
    'advertise-client-urls': client,
    'listen-peer-urls': peer,
    'initial-advertise-peer-urls': peer,
    'log-level': 'fatal',
    'unsafe-no-fsync': true,
  };
  const words = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
  return { endpoint: client, process: spawn(process.env['ETCD_PATH'] ?? '/usr/bin/etcd', words, { stdio: 'ignore' }) };
}

const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;

/**
 * Creates a self-signed certificate and its key, in PEM. It can serve as a server certificate for `localhost`, or as a
 * client certificate with the subject `name`.
 */
export async function selfSigned(name = 'CN=test'): Promise<{ readonly cert: string; readonly key: string }> {
  const keys = (await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify'])) as webcrypto.CryptoKeyPair;
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name,
    keys,
    notBefore: new Date(Date.now() - 60_000),
    notAfter: new Date(Date.now() + 86_400_000),
    signingAlgorithm: algorithm,
    extensions: [
      new x509.BasicConstraintsExtension(true, undefined, true),
      new x509.SubjectAlternativeNameExtension([
        { type: 'dns', value: 'localhost' },
        { type: 'ip', value: '127.0.0.1' },
      ]),
    ],
  });
  const der = Buffer.from(await webcrypto.subtle.exportKey('pkcs8', keys.privateKey)).toString('base64');
  const key = `-----BEGIN PRIVATE KEY-----\n${der.replace(/.{64}/g, '$&\n')}\n-----END PRIVATE KEY-----\n`;
  return { cert: certificate.toString('pem'), key };
}
