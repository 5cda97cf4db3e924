/**
 * Plans what the first machine does for the whole cluster, and what each server does for itself if it is a host: it
 * issues the credentials and holds the administrator's clients.
 */
import { join } from 'node:path';
import type { AddonWatchOptions } from '../components/addon-watch.ts';
import type { AdminOptions } from '../components/admin.ts';
import type { CertificateRenewalOptions } from '../pki/certificate-renewal.ts';
import type { LogRotationOptions } from '../components/log-rotation.ts';
import type { CertificatesOptions, KubeconfigsOptions, TokensOptions } from '../pki/credential-jobs.ts';
import type { CertificateSpec } from '../pki/cluster-certificates.ts';
import { peerName } from '../pki/store-certificates.ts';
import { loopback } from '../spec.ts';
import { kubeconfigNames } from '../../../local-cluster/src/state/context-name.ts';
import { encryptionFile, kubeletAuthority } from '../pki/key-files.ts';
import {
  type Identity,
  type PlanInput,
  type Planned,
  type StoreCertificateId,
  admin,
  apiUrl,
  certificate,
  finishesItsStart,
  gatewayOf,
  hasOwnMember,
  isHost,
  kubeconfigOf,
  sharedCertificate,
  clientEndpoints,
  storeTls,
  tokenFile,
} from './planning.ts';

const holdsKeys = ({ spec, machine }: PlanInput): boolean =>
  machine.host ? machine.server !== undefined : machine === spec.machines[0];

/** The work for the store's CA; none if the store has no CA of its own. */
function storeAuthority(
  { spec, state, machine }: PlanInput,
  specs: readonly (CertificateSpec & { readonly id: StoreCertificateId })[],
): CertificatesOptions['authorities'] {
  if (spec.store.type !== 'replicated' || !spec.store.tls) return [];
  return [
    {
      directory: state.storePki,
      clusterName: `${spec.name} store`,
      specs,
      keepsAuthorities: machine.host !== undefined,
    },
  ];
}

/** These come first and apart, because the members' election is the longest step of a start. All members share them. */
export function planMemberCertificates(input: PlanInput): readonly Planned<CertificatesOptions>[] {
  const addresses = input.spec.machines.flatMap(({ address, server }) => (server?.member ? address : []));
  const hosts = [...new Set(['localhost', loopback, ...addresses])];
  const authorities = storeAuthority(input, [
    { id: 'member-server', subject: { commonName: 'flotilla-store' }, purpose: { type: 'server', hosts } },
    { id: 'member-peer', subject: { commonName: peerName }, purpose: { type: 'peer', hosts } },
  ]);
  return holdsKeys(input) && authorities.length > 0 ? [{ ...finishesItsStart, options: { authorities } }] : [];
}

export function planCertificates(input: PlanInput): readonly Planned<CertificatesOptions>[] {
  const { spec, state, machine, identities, certificates } = input;
  if (!holdsKeys(input) || spec.authentication !== 'certificates') return [];
  // Users copy a local cluster's kubeconfig to places where nothing renews it. Its API listens on loopback only.
  const isPermanent = machine.gateway !== undefined;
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
      authorities: machine.host ? [kubeletAuthority] : [],
      keepsAuthorities: machine.host !== undefined,
    },
  ];
  const keys = {
    serviceAccountKeys: state.serviceAccountKeys,
    ...(machine.host && { encryption: join(state.pki, encryptionFile) }),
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
  if (!holdsKeys(input) || spec.authentication !== 'tokens') return [];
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
  if (!holdsKeys(input)) return [];
  const hasCertificates = spec.authentication === 'certificates';
  const kubeconfigs = identities.map((identity) => ({
    file: kubeconfigOf(input, identity),
    clusterName: spec.name,
    server: apiUrl(input, identity),
    authority: certificate(input, 'ca').certificate,
    // A TLS server name can't be an IP address, so components use the name that they would use in a pod. With it, a
    // host's kubeconfig works at any address that leads to a server.
    tlsServerName: hasCertificates && (identity !== admin || isHost(spec)) ? 'kubernetes.default.svc' : undefined,
    user: identity === admin ? admin.user : identity.id,
    ...(identity === admin && spec.contextName !== undefined && kubeconfigNames(spec.contextName)),
    credential: hasCertificates ? certificate(input, identity.id) : { tokenFile: tokenFile(input), uid: identity.id },
  }));
  // The URLs depend on the runtime or, without a load balancer, on the API server's port.
  const waitsFor = ['certificates', 'tokens', gatewayOf(spec) ? 'namespaces' : 'apiserver'];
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

export function planLogRotation({ spec, state, machine }: PlanInput): readonly Planned<LogRotationOptions>[] {
  const options = { directory: state.logs, maxBytes: 10 * 1024 * 1024 };
  return spec.supervision.logFiles && machine === spec.machines[0] ? [{ options }] : [];
}

export function planAddonWatch({ machine }: PlanInput): readonly Planned<AddonWatchOptions>[] {
  const hasAddons = machine.gateway ?? (machine.host && machine.server);
  return hasAddons ? [{ waitsFor: ['admin', 'apiserver', 'api-load-balancer'], options: {} }] : [];
}

export function planAdmin(input: PlanInput): readonly Planned<AdminOptions>[] {
  if (!holdsKeys(input)) return [];
  const store = {
    endpoints: clientEndpoints(input),
    tls: storeTls(input, 'admin'),
    prefersFirst: hasOwnMember(input.machine),
  };
  return [{ waitsFor: ['kubeconfigs'], uses: ['apiserver'], options: { kubeconfig: input.state.kubeconfig, store } }];
}
