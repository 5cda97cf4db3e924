/**
 * Plans the components that issue a cluster's certificates, tokens and kubeconfigs. They run on the machines that have
 * the CAs' private keys.
 */
import { join } from 'node:path';
import type { CertificateRenewalOptions } from '../pki/certificate-renewal.ts';
import type { CertificateSpec } from '../pki/cluster-certificates.ts';
import type { CertificatesOptions, KubeconfigsOptions, TokensOptions } from '../pki/credential-jobs.ts';
import { encryptionFile } from '../pki/key-files.ts';
import { peerName } from '../pki/store-certificates.ts';
import { apiServerName, loopback } from '../spec.ts';
import {
  type Identity,
  type PlanInput,
  type Planned,
  type StoreCertificateId,
  admin,
  apiUrl,
  clusterCertificateFiles,
  finishesItsStart,
  componentKubeconfigPath,
  sharedCertificate,
  tokenFile,
} from './planning.ts';

/** Returns the job that issues these certificates from the store's CA, or no job if the store has no separate CA. */
function storeAuthority(
  { spec, state }: PlanInput,
  specs: readonly (CertificateSpec & { readonly id: StoreCertificateId })[],
): CertificatesOptions['authorities'] {
  if (spec.store.type !== 'replicated' || !spec.store.tls) return [];
  return [
    {
      directory: state.storePki,
      clusterName: `${spec.name} store`,
      specs,
      keepsAuthorities: spec.pki?.keepsAuthorities ?? false,
    },
  ];
}

/**
 * Plans the certificates that all store members share. They are issued first and separately, because electing the
 * store's leader is the slowest step of a cluster's start.
 */
export function planMemberCertificates(input: PlanInput): readonly Planned<CertificatesOptions>[] {
  const addresses = input.spec.machines.flatMap(({ address, server }) => (server?.member ? address : []));
  const hosts = [...new Set(['localhost', loopback, ...addresses])];
  const authorities = storeAuthority(input, [
    { id: 'member-server', subject: { commonName: 'flotilla-store' }, purpose: { type: 'server', hosts } },
    { id: 'member-peer', subject: { commonName: peerName }, purpose: { type: 'peer', hosts } },
  ]);
  return input.machine.isAdmin === true && authorities.length > 0
    ? [{ ...finishesItsStart, options: { authorities } }]
    : [];
}

export function planCertificates(input: PlanInput): readonly Planned<CertificatesOptions>[] {
  const { spec, state, identities, certificates } = input;
  if (!input.machine.isAdmin || spec.authentication !== 'certificates') return [];
  const isPermanent = spec.adminKubeconfig?.isPermanent ?? false;
  const clients = identities.map((one) => ({ ...clientCertificate(one), isPermanent: isPermanent && one === admin }));
  const authorities = [
    ...storeAuthority(input, [
      { id: 'apiserver', subject: { commonName: 'kube-apiserver-etcd-client' }, purpose: { type: 'client' } },
      { id: 'admin', subject: { commonName: 'root' }, purpose: { type: 'client' }, isPermanent },
    ]),
    {
      directory: state.pki,
      clusterName: spec.name,
      specs: [...certificates, ...clients],
      authorities: spec.pki?.extraAuthorities ?? [],
      keepsAuthorities: spec.pki?.keepsAuthorities ?? false,
    },
  ];
  const keys = {
    serviceAccountKeys: state.serviceAccountKeys,
    ...(spec.pki?.hasEncryptionKey && { encryption: join(state.pki, encryptionFile) }),
  };
  return [{ ...finishesItsStart, options: { authorities, ...keys } }];
}

function clientCertificate({ id, user, group }: Identity): CertificateSpec {
  return {
    id,
    subject: { commonName: user, ...(group !== undefined && { organization: group }) },
    purpose: { type: 'client' },
  };
}

export function planTokens(input: PlanInput): readonly Planned<TokensOptions>[] {
  const { spec, state, identities } = input;
  if (!input.machine.isAdmin || spec.authentication !== 'tokens') return [];
  const hosts = ['localhost', ...spec.apiServer.certSans];
  const shared = {
    id: sharedCertificate,
    subject: { commonName: 'flotilla' },
    purpose: { type: 'peer', hosts },
  } as const;
  const options = {
    authority: { directory: state.pki, clusterName: spec.name, specs: [shared] },
    serviceAccountKeys: state.serviceAccountKeys,
    tokenFile: tokenFile(input),
    users: identities,
  };
  return [{ ...finishesItsStart, options }];
}

export function planKubeconfigs(input: PlanInput): readonly Planned<KubeconfigsOptions>[] {
  const { spec, identities } = input;
  if (!input.machine.isAdmin) return [];
  const hasCertificates = spec.authentication === 'certificates';
  const kubeconfigs = identities.map((identity) => ({
    file: componentKubeconfigPath(input, identity),
    clusterName: spec.name,
    server: (identity === admin ? spec.adminKubeconfig?.server : undefined) ?? apiUrl(input, identity),
    authority: clusterCertificateFiles(input, 'ca').certificate,
    // Components verify the API server by its in-cluster DNS name, as a pod would, because a TLS server name cannot be
    // an IP address.
    tlsServerName:
      hasCertificates && (identity !== admin || spec.adminKubeconfig?.usesServiceName) ? apiServerName : undefined,
    user: identity === admin ? admin.user : identity.id,
    ...(identity === admin && { published: input.state.kubeconfig, ...spec.adminKubeconfig?.names }),
    credential: hasCertificates
      ? clusterCertificateFiles(input, identity.id)
      : { tokenFile: tokenFile(input), uid: identity.id },
  }));
  // Without a load balancer, wait for the API server, because the URL in the kubeconfigs depends on the port that it
  // has bound.
  const waitsFor = ['certificates', 'tokens', ...(spec.apiLoadBalancer ? [] : ['apiserver'])];
  return [{ waitsFor, options: { kubeconfigs } }];
}

export function planCertificateRenewal(input: PlanInput): readonly Planned<CertificateRenewalOptions>[] {
  const jobs = [...planMemberCertificates(input), ...planCertificates(input)];
  const authorities = jobs.flatMap(({ options }) => options.authorities);
  const kubeconfigs = planKubeconfigs(input).flatMap(({ options }) => options.kubeconfigs);
  return jobs.length === 0
    ? []
    : [{ waitsFor: ['member-certificates', 'kubeconfigs'], options: { authorities, kubeconfigs } }];
}
