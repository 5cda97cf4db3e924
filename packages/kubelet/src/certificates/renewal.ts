/**
 * Keeps a certificate of a node good: a kubelet that has none of its own asks for one at once, and for the next when 70 to 90 % of the life
 * of the present one are over, as Kubernetes' kubelet does. Nodes that began together do not all ask together.
 */
import { X509Certificate } from 'node:crypto';
import type { ApiClient } from '@flotilla/api-client';
import { createBackoff, messageOf, sleep, type Clock, type Logger, type Randomness } from '@flotilla/base';
import type { KeyPair } from '@flotilla/base/certificate';
import type { NodeCertificate } from './node-certificate.ts';
import { writePair } from './pair-file.ts';
import { requestCertificate } from './request-certificate.ts';

export interface RenewalOptions {
  readonly client: ApiClient;
  readonly certificate: NodeCertificate;
  /** The one that the kubelet got before, if it is still good. */
  readonly kept: KeyPair | undefined;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  /** Takes each new one into use. It is kept in its file already. */
  onRenewed(pair: KeyPair): void;
}

/** Waits between attempts that failed: an approver that refuses now may be told to agree later. */
const retries = { initialMs: 1_000, maxMs: 300_000 };

/** Renews until the signal. */
export async function keepRenewed(options: RenewalOptions, signal: AbortSignal): Promise<void> {
  const { clock, randomness } = options;
  for (let current = options.kept; !signal.aborted;) {
    if (current) await sleep(clock, Math.max(0, renewalTimeMs(current, randomness) - clock.wallMs()), signal);
    current = await getCertificate(options, signal);
  }
}

/** Asks until there is one. @returns undefined when the signal came first */
export async function getCertificate(
  { client, certificate, clock, randomness, logger, onRenewed }: Omit<RenewalOptions, 'kept'>,
  signal: AbortSignal,
): Promise<KeyPair | undefined> {
  const backoff = createBackoff(retries, randomness);
  const { signerName: signer } = certificate;
  while (!signal.aborted) {
    try {
      const pair = await requestCertificate(client, certificate, signal);
      writePair(certificate.file, pair);
      onRenewed(pair);
      logger.info('the node has a new certificate', { signer });
      return pair;
    } catch (error) {
      if (signal.aborted) return undefined;
      logger.warn('no certificate for the node yet', { signer, reason: messageOf(error) });
      await sleep(clock, backoff.nextMs(), signal);
    }
  }
  return undefined;
}

function renewalTimeMs({ certificate }: KeyPair, randomness: Randomness): number {
  const { validFrom, validTo } = new X509Certificate(certificate);
  const [fromMs, toMs] = [Date.parse(validFrom), Date.parse(validTo)];
  return fromMs + (toMs - fromMs) * (0.7 + 0.2 * randomness.next());
}
