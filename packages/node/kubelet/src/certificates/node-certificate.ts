/**
 * Describes the two certificates of a node: the kubelet's client certificate for the API server, and its serving
 * certificate.
 */
import { X509Certificate } from 'node:crypto';
import { join } from 'node:path';
import type { KeyPair, Subject } from '@flotilla/base/certificate';
import { isUsableCertificate } from '@flotilla/base/usable-certificate';
import { readPair } from './pair-file.ts';

/** A certificate that a kubelet requests with a CertificateSigningRequest. */
export interface NodeCertificate {
  readonly signerName: string;
  readonly usages: readonly string[];
  readonly subject: Subject;
  /** The DNS names and IP addresses of a serving certificate. Empty for a client certificate. */
  readonly hosts: readonly string[];
  /** The file in which the kubelet stores the certificate and its key. */
  readonly file: string;
}

interface NodeOptions {
  readonly nodeName: string;
  /** The directory in which the kubelet stores its certificates. */
  readonly directory: string;
}

function subjectOf(nodeName: string): Subject {
  return { commonName: `system:node:${nodeName}`, organization: 'system:nodes' };
}

export function clientCertificate({ nodeName, directory }: NodeOptions): NodeCertificate {
  return {
    signerName: 'kubernetes.io/kube-apiserver-client-kubelet',
    usages: ['digital signature', 'client auth'],
    subject: subjectOf(nodeName),
    hosts: [],
    file: join(directory, 'kubelet-client-current.pem'),
  };
}

/**
 * Describes the kubelet's serving certificate.
 * @param hosts the DNS names and IP addresses that the Node object lists
 */
export function servingCertificate({ nodeName, directory }: NodeOptions, hosts: readonly string[]): NodeCertificate {
  return {
    signerName: 'kubernetes.io/kubelet-serving',
    usages: ['digital signature', 'server auth'],
    subject: subjectOf(nodeName),
    hosts: [...new Set(hosts)],
    file: join(directory, 'kubelet-server-current.pem'),
  };
}

/**
 * Returns the stored certificate and key if they are currently valid, and otherwise undefined.
 * @param authorities the PEM certificates of the CAs that may have issued the certificate. If undefined, any issuer is
 *   accepted.
 */
export function keptCertificate(
  { file, subject, hosts }: NodeCertificate,
  { authorities, nowMs }: { readonly authorities: string | undefined; readonly nowMs: number },
): KeyPair | undefined {
  const pair = readPair(file);
  if (!pair || !isUsableCertificate(pair, { subject, hosts, authorities, untilMs: nowMs })) return undefined;
  return Date.parse(new X509Certificate(pair.certificate).validFrom) <= nowMs ? pair : undefined;
}
