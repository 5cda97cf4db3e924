/**
 * This component writes the node's kubeconfig, which all components in the agent process share. On a server, it first
 * obtains the node's client certificate if there is no valid one.
 */
import { readFileSync } from 'node:fs';
import { dirname, relative } from 'node:path';
import { type Logger, errorCodeOf, errorMessageOf, poll } from '@flotilla/base';
import { buildKubeconfig } from '@flotilla/base/kubeconfig';
import {
  type Component,
  adminCredential,
  apiServerName,
  certificateFiles,
  isCertificateValid,
  nodeCertificateFile,
  stateDirectoryAt,
} from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';
import { openApiProbe } from '../clients/api-probe.ts';
import { type Enrollment, enrollNode } from '../trust/enrollment.ts';

export interface NodeCredentialOptions {
  readonly nodeName: string;
  readonly stateDirectory: string;
  readonly kubeconfig: string;
  /** The URL of the API load balancer. */
  readonly server: string;
  /** `host:port` of this machine's API server, if it has one. */
  readonly own: string | undefined;
}

const probeMs = 200;

export const nodeCredential: Component<NodeCredentialOptions> = {
  async start({ nodeName, stateDirectory, kubeconfig, server, own }, { clock, logger }) {
    const state = stateDirectoryAt(stateDirectory);
    const authorityFile = certificateFiles(state.pki, 'ca').certificate;
    const authority = readFileSync(authorityFile, 'utf8');
    const file = nodeCertificateFile(state, nodeName);
    if (own !== undefined && !isCertificateValid(file, clock.wallMs())) {
      const probe = openApiProbe(state, { answerMs: 30_000 });
      await poll(() => probe.isReady(own), { clock, interval: probeMs });
      probe.close();
      const { signal } = new AbortController();
      const enrollment = {
        server: `https://${own}`,
        authority,
        credential: adminCredential(state),
        nodeName,
        state,
        signal,
      };
      await enrollWithoutLimit(enrollment, logger());
    }
    // The kubeconfig refers to the certificate by path, because the kubelet replaces that file when it rotates the
    // certificate.
    const pair = relative(dirname(kubeconfig), file);
    const content = buildKubeconfig({
      clusterName: 'default',
      server,
      authority,
      tlsServerName: apiServerName,
      user: `system:node:${nodeName}`,
      credential: { 'client-certificate': pair, 'client-key': pair },
    });
    replaceFile(kubeconfig, `${JSON.stringify(content, undefined, 2)}\n`);
    return {};
  },
};

/**
 * Obtains the node's certificate, and retries indefinitely on timeouts. Failing would terminate the supervisor, and
 * with it the slow control plane that this function is waiting for.
 */
async function enrollWithoutLimit(enrollment: Enrollment, logger: Logger): Promise<void> {
  for (;;) {
    try {
      return await enrollNode(enrollment);
    } catch (error) {
      if (errorCodeOf(error) !== 'NOT_READY') throw error;
      logger.warn("failed to get the node's certificate; retrying", { reason: errorMessageOf(error) });
    }
  }
}
