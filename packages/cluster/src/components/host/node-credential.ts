/** Provides the node's kubeconfig, which all components of the agent share. */
import { dirname, join, relative } from 'node:path';
import { readFileSync } from 'node:fs';
import { kubeconfigOf } from '@flotilla/base/kubeconfig';
import { replaceFile } from '../../state/state-directory.ts';
import type { Component } from '../component.ts';

export interface NodeCredentialOptions {
  readonly nodeName: string;
  readonly kubeconfig: string;
  /** The kubelet's `--cert-dir`. */
  readonly directory: string;
  readonly server: string;
  readonly authorityFile: string;
}

export const nodeCredential: Component<NodeCredentialOptions> = {
  start(options) {
    writeNodeKubeconfig(options);
    return Promise.resolve({});
  },
};

/** It refers to the file that the kubelet replaces when it rotates its certificate. */
function writeNodeKubeconfig({ nodeName, kubeconfig, directory, server, authorityFile }: NodeCredentialOptions): void {
  const pair = relative(dirname(kubeconfig), join(directory, 'kubelet-client-current.pem'));
  const content = kubeconfigOf({
    clusterName: 'default',
    server,
    authority: readFileSync(authorityFile, 'utf8'),
    tlsServerName: 'kubernetes.default.svc',
    user: `system:node:${nodeName}`,
    credential: { 'client-certificate': pair, 'client-key': pair },
  });
  replaceFile(kubeconfig, `${JSON.stringify(content, undefined, 2)}\n`);
}
