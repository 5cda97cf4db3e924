/**
 * Starts the upstream `apiextensions-apiserver`, which is the part of kube-apiserver that serves custom resources. It
 * works with any etcd v3 store, either standalone or behind a core API server.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import { programPath } from './programs.ts';

export interface ExtensionServer {
  readonly process: ChildProcess;
  readonly port: number;
  stop(): Promise<void>;
}

export interface ExtensionServerOptions {
  /** The directory for the server's certificates and other files. It must be empty or not exist yet. */
  readonly folder: string;
  /** The client URLs of the etcd-compatible store. */
  readonly etcdServers: readonly string[];
  /**
   * How the server authenticates and authorizes clients. With `clientCa` (PEM) it runs standalone, and allows only
   * clients that have a certificate from that CA in the group `system:masters`. With `kubeconfig` it relies on that
   * core API server for authentication, authorization, admission and flow control.
   */
  readonly trust: { readonly clientCa: string | Buffer } | { readonly kubeconfig: string };
  readonly flags?: readonly string[];
}

const nowhere = `apiVersion: v1
kind: Config
clusters: [{ name: none, cluster: { server: 'https://127.0.0.1:1' } }]
contexts: [{ name: none, context: { cluster: none } }]
current-context: none
`;

/** The admission plugins that need a core API server, and are therefore disabled when the server runs standalone. */
const idlePlugins = [
  'NamespaceLifecycle',
  'MutatingAdmissionWebhook',
  'ValidatingAdmissionWebhook',
  'ValidatingAdmissionPolicy',
  'MutatingAdmissionPolicy',
];

/**
 * Starts the upstream `apiextensions-apiserver`. This does not wait for readiness, because the server never reports
 * ready when it runs without a core API server.
 */
export async function startExtensionServer(options: ExtensionServerOptions): Promise<ExtensionServer> {
  const { folder, etcdServers, trust, flags = [] } = options;
  await mkdir(folder, { recursive: true });
  const port = await reservePort();
  const words = [
    `--etcd-servers=${etcdServers.join(',')}`,
    '--bind-address=127.0.0.1',
    `--secure-port=${port}`,
    `--cert-dir=${folder}`,
    ...('kubeconfig' in trust ? coreFlags(trust.kubeconfig) : await loneFlags(folder, trust.clientCa)),
    ...flags,
  ];
  const child = spawn(programPath('apiextensions-apiserver'), words, { stdio: 'ignore' });
  return {
    process: child,
    port,
    async stop() {
      if (child.exitCode !== null || child.signalCode !== null) return;
      child.kill('SIGKILL');
      await once(child, 'exit');
    },
  };
}

function coreFlags(kubeconfig: string): readonly string[] {
  return ['kubeconfig', 'authentication-kubeconfig', 'authorization-kubeconfig'].map(
    (flag) => `--${flag}=${kubeconfig}`,
  );
}

async function loneFlags(folder: string, clientCa: string | Buffer): Promise<readonly string[]> {
  const [kubeconfig, authority] = [join(folder, 'nowhere'), join(folder, 'clients.crt')];
  await writeFile(kubeconfig, nowhere);
  await writeFile(authority, clientCa);
  return [
    ...coreFlags(kubeconfig),
    `--client-ca-file=${authority}`,
    '--authentication-skip-lookup',
    '--enable-priority-and-fairness=false',
    `--disable-admission-plugins=${idlePlugins.join(',')}`,
  ];
}
