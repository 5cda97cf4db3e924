/** The options that make a control plane safe for machines that it does not trust. They override the planned ones. */
import { join } from 'node:path';
import type { ApiServerFlags } from '@flotilla/apiserver';
import { certificateFiles } from '../../../cluster/src/pki/cluster-certificates.ts';
import type { StateDirectory } from '../../../cluster/src/state/state-directory.ts';
import { clusterKeyFiles, encryptionFile, kubeletAuthority } from '../../../cluster/src/pki/key-files.ts';

export function secureApiServerOptions({ pki }: StateDirectory): Partial<ApiServerFlags> {
  return {
    'enforce-node-identities': true,
    'enable-admission-plugins': ['NodeIsolation', 'ServiceIsolation'],
    'encryption-provider-config': join(pki, encryptionFile),
    'kubelet-certificate-authority': certificateFiles(pki, kubeletAuthority).certificate,
    'server-keys-dir': pki,
    'server-keys': clusterKeyFiles,
  };
}

/** @param enabled the controllers that the spec asks for */
export function secureControllersOptions({ pki }: StateDirectory, enabled: readonly string[]) {
  const { certificate, key } = certificateFiles(pki, kubeletAuthority);
  return {
    controllers: [
      ...enabled,
      'bootstrap-signer-controller',
      'token-cleaner-controller',
      'node-identity-controller',
      '-certificatesigningrequest-approving-controller',
    ],
    'cluster-signing-kubelet-serving-cert-file': certificate,
    'cluster-signing-kubelet-serving-key-file': key,
  };
}
