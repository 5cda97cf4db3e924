/** Makes the certificates, keys and kubeconfigs of a cluster, or finds them in its state directory. */
import type { ClusterConfig } from '../config/cluster-config.ts';
import { ensureAccountKeys } from '../pki/account-keys.ts';
import { openCertificateMaker } from '../pki/certificate-maker.ts';
import { type CertificateSet, type CertificateSpec, certificatesIn } from '../pki/cluster-certificates.ts';
import { writeKubeconfig } from '../pki/kubeconfig.ts';
import type { StateDirectory } from '../state/state-directory.ts';
import { serverOf } from './addresses.ts';
import type { PodRuntime } from './choose-runtime.ts';
import { gateway } from './cluster-network.ts';
import { memberCertificates, storeClientCertificates } from './plan-store-tls.ts';
import { certificateIds, clientCredentials, planCertificates } from './plan.ts';

interface CredentialsInput {
  readonly config: ClusterConfig;
  readonly state: StateDirectory;
  readonly nowMs: number;
}

/** The credentials while they are made. */
export interface ComingCredentials {
  /** Resolves when the members of the store have their certificates. */
  readonly ofMembers: Promise<void>;
  /** Resolves when all certificates and keys are there. */
  readonly all: Promise<CertificateSet>;
}

/** Begins to make the certificates, those of the members first. A store in clear text needs none. */
export function makeCredentials({ config, state, nowMs }: CredentialsInput): ComingCredentials {
  const maker = openCertificateMaker();
  const forStore = (specs: readonly CertificateSpec[]): Promise<void> =>
    config.brain.tls
      ? maker.ensure({ directory: state.storePki, clusterName: `${config.name} store`, specs, nowMs })
      : Promise.resolve();
  const specs = planCertificates(config);
  const ofMembers = forStore(memberCertificates);
  const makeOthers = async (): Promise<CertificateSet> => {
    try {
      await Promise.all([
        forStore(storeClientCertificates),
        maker.ensure({ directory: state.pki, clusterName: config.name, specs, nowMs }),
      ]);
    } finally {
      await maker.close();
    }
    ensureAccountKeys(state.pki);
    return certificatesIn(state.pki, specs);
  };
  return { ofMembers, all: makeOthers() };
}

interface KubeconfigsInput extends Pick<CredentialsInput, 'config' | 'state'>, Pick<PodRuntime, 'world'> {
  readonly certificates: CertificateSet;
}

export function writeKubeconfigs({ config, state, certificates, world }: KubeconfigsInput): void {
  const common = { clusterName: config.name, server: serverOf(config), authority: certificates.authority };
  const admin = certificates.files(certificateIds.admin);
  writeKubeconfig({ ...common, file: state.kubeconfig, user: 'flotilla-admin', credential: admin });
  // A TLS server name can't be an IP address, so the components ask for the server's name, as inside of a cluster.
  const inside = { ...common, tlsServerName: 'kubernetes.default.svc' };
  for (const { id, onNode } of clientCredentials(config)) {
    const server = world && onNode ? `https://${gateway.host}:${gateway.port}` : inside.server;
    writeKubeconfig({ ...inside, server, file: state.kubeconfigOf(id), user: id, credential: certificates.files(id) });
  }
}
