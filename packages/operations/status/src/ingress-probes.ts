/** Talks to an entry point of the ingress controller as a visitor does. See `ingressProbeHeader` for the protocol. */
import type { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { connect } from 'node:tls';
import { ingressProbeHeader } from '@flotilla/api';

export interface EntryPoint {
  readonly address: string;
  readonly httpPort: number;
  readonly httpsPort: number;
}

export const foreignAnswer = 'another program answers at that port';

/** Probes a route, or only the controller if there is none. Returns an `IngressProbeResult`, or `foreignAnswer`. */
export async function sendProbe(
  { address, httpPort }: EntryPoint,
  route: { readonly host: string; readonly path: string; readonly isRegex?: boolean } | undefined,
  signal: AbortSignal,
): Promise<string> {
  const regex = route?.isRegex ? ` ${encodeURIComponent(route.path)}` : '';
  const headers = { host: route?.host ?? address, [ingressProbeHeader]: route ? `connect${regex}` : 'ping' };
  const path =
    route?.path.replace(/[^!-~]+/gu, (text) => Buffer.from(text).toString('hex').replace(/../g, '%$&')) ?? '*';
  const sent = request({ host: address, port: httpPort, method: 'OPTIONS', path, headers, agent: false, signal });
  try {
    const [response] = (await once(sent.end(), 'response', { signal })) as [IncomingMessage];
    return String(response.headers[ingressProbeHeader] ?? foreignAnswer);
  } finally {
    // Destroying an unanswered request makes it emit one more error.
    sent.on('error', () => undefined).destroy();
  }
}

/** Returns the certificate that is presented for a host. Its issuer is not verified, because visitors may trust a private CA. */
export async function fetchCertificate(
  { address, httpsPort }: EntryPoint,
  host: string,
  signal: AbortSignal,
): Promise<X509Certificate | undefined> {
  const socket = connect({ host: address, port: httpsPort, servername: host, rejectUnauthorized: false });
  try {
    await once(socket, 'secureConnect', { signal });
    return socket.getPeerX509Certificate();
  } finally {
    socket.destroy();
  }
}

const expiryWarningMs = 7 * 86_400_000;

/** Returns what is wrong with a certificate, as the end of a sentence about it. */
export function judgeCertificate(certificate: X509Certificate, host: string, nowMs: number): string | undefined {
  const [fromMs, toMs] = [Date.parse(certificate.validFrom), Date.parse(certificate.validTo)];
  if (certificate.subject?.includes('Ingress Controller Fake Certificate'))
    return 'is a placeholder, because the Secret is missing, is not of type kubernetes.io/tls, or has no matching certificate and key';
  if (toMs < nowMs) return `expired on ${certificate.validTo}`;
  if (fromMs > nowMs) return `is not valid before ${certificate.validFrom}`;
  if (certificate.checkHost(host) === undefined)
    return `is valid only for ${certificate.subjectAltName ?? certificate.subject}`;
  // Certificates are usually renewed with a third of their lifetime left, however short that is.
  return toMs - nowMs < Math.min(expiryWarningMs, (toMs - fromMs) / 6)
    ? `expires on ${certificate.validTo}`
    : undefined;
}
