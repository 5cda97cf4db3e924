/**
 * TLS for a cluster's store. The store has its own CA, so that a kubelet's or a user's certificate can't be used to
 * bypass the API server. This file also gives the TLS flags of members and clients.
 */
import { existsSync } from 'node:fs';
import { OperatingError } from '@flotilla/base';
import type { ClusterConfig } from '../config/cluster-config.ts';
import { host } from '../config/draw-ports.ts';
import { type CertificateFiles, type CertificateSpec, certificatesIn } from '../pki/cluster-certificates.ts';
import { peerName } from '../pki/store-certificates.ts';
import type { StateDirectory } from '../state/state-directory.ts';

const ids = {
  /** The certificate of the members' client ports. */
  server: 'member-server',
  /** The certificate that members show to each other. */
  peer: 'member-peer',
  apiServer: 'apiserver',
  admin: 'admin',
} as const;

/** The files that a client of the store needs. */
export interface StoreCredential extends CertificateFiles {
  readonly authority: string;
}

/**
 * Certificates that members need before they start. All members share them, so one member's files give access to all
 * members.
 */
export const memberCertificates: readonly CertificateSpec[] = [
  {
    id: ids.server,
    subject: { commonName: 'flotilla-store' },
    purpose: { type: 'server', hosts: ['localhost', host] },
  },
  { id: ids.peer, subject: { commonName: peerName }, purpose: { type: 'peer', hosts: ['localhost', host] } },
];

/** Certificates of the members' clients. */
export const storeClientCertificates: readonly CertificateSpec[] = [
  { id: ids.apiServer, subject: { commonName: 'kube-apiserver-etcd-client' }, purpose: { type: 'client' } },
  { id: ids.admin, subject: { commonName: 'root' }, purpose: { type: 'client' } },
];

interface Input {
  readonly config: ClusterConfig;
  readonly state: StateDirectory;
}

/**
 * Members keep the addresses with which they began, `http:` or `https:` included.
 * @throws OperatingError `STORE_TLS_CHANGED`
 */
export function checkStoreTls({ config: { brain, name }, state }: Input, configFile: string): void {
  const hasData = brain.members.some((member) => existsSync(state.brain(member.name)));
  const hadTls = existsSync(certificatesIn(state.storePki, []).authority);
  if (!hasData || hadTls === brain.tls) return;
  const text = hadTls
    ? `the store of cluster ${name} has certificates and can't give them up: take \`tls: false\` out of ${configFile}`
    : `the store of cluster ${name} began in clear text, open to every user of this machine, and can't change: write \`tls: false\` below \`brain:\` in ${configFile} to go on with it`;
  throw new OperatingError('STORE_TLS_CHANGED', `${text}, or remove ${state.root} to begin anew`);
}

/** The credential of a client of the store. Undefined when the store does not use TLS. */
function credentialOf({ config, state }: Input, id: string): StoreCredential | undefined {
  if (!config.brain.tls) return undefined;
  const certificates = certificatesIn(state.storePki, [...memberCertificates, ...storeClientCertificates]);
  return { authority: certificates.authority, ...certificates.files(id) };
}

/** The credential of users, and of the supervisor: the store's root, once it has users. */
export function storeAdmin(input: Input): StoreCredential | undefined {
  return credentialOf(input, ids.admin);
}

/** Flags of a member. */
export function memberTlsFlags(input: Input): Readonly<Record<string, string>> {
  const server = credentialOf(input, ids.server);
  const peer = credentialOf(input, ids.peer);
  if (!server || !peer) return {};
  return {
    'cert-file': server.certificate,
    'key-file': server.key,
    'trusted-ca-file': server.authority,
    'client-cert-auth': 'true',
    'peer-cert-file': peer.certificate,
    'peer-key-file': peer.key,
    'peer-trusted-ca-file': peer.authority,
    'peer-client-cert-auth': 'true',
    'peer-cert-allowed-cn': peerName,
  };
}

/** Flags of an API server. */
export function apiServerTlsFlags(input: Input): Readonly<Record<string, string>> {
  const client = credentialOf(input, ids.apiServer);
  if (!client) return {};
  return { 'etcd-cafile': client.authority, 'etcd-certfile': client.certificate, 'etcd-keyfile': client.key };
}

export function storeUrl({ brain }: ClusterConfig, endpoint: string): string {
  return `${brain.tls ? 'https' : 'http'}://${endpoint}`;
}
