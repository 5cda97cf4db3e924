/**
 * A whole control plane in this process, in memory: one member of the store, an API server, a scheduler, the
 * controllers, and nodes that run nothing. Components speak over their sockets, as everywhere. Nothing is open to other
 * users of the machine: the store requires a client certificate, the API server a token, and both are generated anew at
 * each start.
 */
import { createPublicKey, generateKeyPairSync } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startApiServer } from '@flotilla/apiserver';
import { type EndStep, endAfter, endAll } from '@flotilla/base';
import { type KeyPair, makeCertificate } from '@flotilla/base/certificate';
import { type Brain, startBrain } from '@flotilla/brain/embedded';
import { type EtcdClient, createEtcdClient } from '@flotilla/etcd-client';
import { clientOf, drawTokens } from './callers.ts';
import type { ClusterAccess } from './cluster-access.ts';
import { untilAccountExists } from './default-account.ts';
import { startWorkers } from './workers.ts';

export interface MemoryClusterOptions {
  /** How many nodes. */
  readonly nodes: number;
}

export interface MemoryCluster {
  readonly access: ClusterAccess;
  /** A client of the store under the API server. */
  readonly store: EtcdClient;
  close(): Promise<void>;
}

const dayMs = 86_400_000;
const hosts = ['localhost', '127.0.0.1'];

/** Resolves when pods can be created: all nodes are ready, and the default service account exists. */
export async function startMemoryCluster({ nodes }: MemoryClusterOptions): Promise<MemoryCluster> {
  /** The last step added runs first. */
  const endings: EndStep[] = [];
  const close = (): Promise<void> => endAll(endings.splice(0));
  try {
    const { authority, own } = await makeCertificates();
    const brain = await startSecureBrain({ authority, own });
    endings.unshift(() => brain.close());
    const etcdServers = brain.endpoints.map((endpoint) => `https://${endpoint}`);
    const etcdTls = { ca: authority.certificate, cert: own.certificate, key: own.key };
    const tokens = drawTokens();
    const server = await startApiServer({
      etcdServers,
      etcdTls,
      securePort: 0,
      tlsCert: own.certificate,
      tlsKey: own.key,
      tokenFile: { path: 'the tokens of this cluster', text: tokens.file },
      serviceAccounts: accountSettings(),
      serviceClusterIpRange: '10.96.0.0/12',
    });
    endings.unshift(() => server.close());
    const url = `https://${server.address}`;
    const connect = { server: url, authority: authority.certificate, tokens };
    const workers = await startWorkers({ ...connect, controllers: ['*'], nodes });
    endings.unshift(() => workers.close());
    const admin = clientOf('admin', connect);
    endings.unshift(() => admin.close());
    await Promise.all([workers.ready, untilAccountExists(admin)]);
    const store = createEtcdClient({ endpoints: etcdServers, tls: etcdTls });
    endings.unshift(() => store.close());
    return { access: { server: url, authority: authority.certificate, token: tokens.of.admin }, store, close };
  } catch (error) {
    return await endAfter(error, [close]);
  }
}

interface Certificates {
  readonly authority: KeyPair;
  /** The certificate that the servers show to clients, and the API server to the store. */
  readonly own: KeyPair;
}

async function makeCertificates(): Promise<Certificates> {
  const nowMs = Date.now();
  const validity = { notBefore: new Date(nowMs - dayMs), notAfter: new Date(nowMs + 30 * dayMs) };
  const subject = { commonName: 'flotilla-ca' };
  const authority = await makeCertificate({ subject, purpose: { type: 'authority' }, ...validity });
  const purpose = { type: 'peer', hosts } as const;
  return {
    authority,
    own: await makeCertificate({ subject: { commonName: 'flotilla' }, purpose, ...validity }, authority),
  };
}

/** A member takes its certificate from files. It reads them at its start, and keeps what it has read when they are gone. */
async function startSecureBrain({ authority, own }: Certificates): Promise<Brain> {
  const directory = await mkdtemp(join(tmpdir(), 'flotilla-store-'));
  const save = async (name: string, text: string): Promise<string> => {
    const path = join(directory, name);
    await writeFile(path, text, { mode: 0o600 });
    return path;
  };
  try {
    return await startBrain({
      flags: {
        'cert-file': await save('tls.crt', own.certificate),
        'key-file': await save('tls.key', own.key),
        'trusted-ca-file': await save('ca.crt', authority.certificate),
        'client-cert-auth': true,
        // A snapshot is restored in one transaction.
        'max-txn-ops': 1_000_000,
        'max-request-bytes': 1024 ** 3,
      },
    });
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

function accountSettings(): { issuers: [string]; keys: string[]; signingKey: string } {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return {
    issuers: ['https://kubernetes.default.svc.cluster.local'],
    keys: [createPublicKey(privateKey).export({ type: 'spki', format: 'pem' }).toString()],
    signingKey: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(),
  };
}
