/**
 * Components that run once at startup to write a cluster's certificates, keys, tokens and kubeconfigs to its state
 * directory.
 */
import { ensureCertificatesOnThread } from './certificate-maker.ts';
import { type ClusterCertificatesOptions, ensureClusterCertificates } from './cluster-certificates.ts';
import {
  type KubeconfigOptions,
  type TokenUser,
  ensureServiceAccountKeys,
  writeKubeconfig,
  writeTokenFile,
} from './credentials.ts';
import type { KeyPairFiles } from '../state/state-directory.ts';
import { ensureEncryptionKey } from './key-files.ts';
import type { Component } from '../manager/component.ts';

/** One CA and the certificates that it signs. */
type Authority = Omit<ClusterCertificatesOptions, 'nowMs'>;

export interface CertificatesOptions {
  readonly authorities: readonly Authority[];
  readonly serviceAccountKeys?: KeyPairFiles;
  /** Path of the EncryptionConfiguration. */
  readonly encryption?: string;
}

export const certificates: Component<CertificatesOptions> = {
  async start({ authorities, serviceAccountKeys, encryption }, { clock }) {
    await ensureCertificatesOnThread(authorities.map((authority) => ({ ...authority, nowMs: clock.wallMs() })));
    if (serviceAccountKeys) ensureServiceAccountKeys(serviceAccountKeys, { flush: true });
    if (encryption !== undefined) await ensureEncryptionKey(encryption);
    return {};
  },
};

export interface TokensOptions {
  readonly authority: Authority;
  readonly serviceAccountKeys: KeyPairFiles;
  readonly tokenFile: string;
  readonly users: readonly TokenUser[];
}

export const tokens: Component<TokensOptions> = {
  async start({ authority, serviceAccountKeys, tokenFile, users }, { clock }) {
    await ensureClusterCertificates({ ...authority, nowMs: clock.wallMs() });
    ensureServiceAccountKeys(serviceAccountKeys, { flush: false });
    writeTokenFile(tokenFile, users);
    return {};
  },
};

export interface KubeconfigsOptions {
  readonly kubeconfigs: readonly KubeconfigOptions[];
}

export const kubeconfigs: Component<KubeconfigsOptions> = {
  async start(options) {
    for (const kubeconfig of options.kubeconfigs) await writeKubeconfig(kubeconfig);
    return {};
  },
};
