/**
 * Renews a node's certificate. A kubelet that has no certificate requests one immediately. It requests the next
 * certificate after 70 to 90 % of the current certificate's lifetime, as Kubernetes' kubelet does. The jitter keeps
 * nodes that started together from renewing at the same time.
 */
import { X509Certificate } from 'node:crypto';
import type { ApiClient } from '@flotilla/api-client';
import { type Clock, type Logger, type NextRound, type Randomness, repeat, retry } from '@flotilla/base';
import type { KeyPair } from '@flotilla/base/certificate';
import type { NodeCertificate } from './node-certificate.ts';
import { writePair } from './pair-file.ts';
import { requestCertificate } from './request-certificate.ts';

export interface RenewalOptions {
  readonly client: ApiClient;
  readonly certificate: NodeCertificate;
  /** The certificate from an earlier run, if it is still valid. */
  readonly kept: KeyPair | undefined;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  /** Called with each new certificate, after it has been written to its file. */
  onRenewed(pair: KeyPair): void;
  /** Called after each failed attempt to obtain a certificate. */
  onFailed?(): void;
}

/**
 * The backoff between failed certificate requests. Denied requests are retried too, because the approver may be
 * reconfigured later.
 */
const retries = { initialMs: 1_000, maxMs: 300_000 };

/**
 * The interval at which the wall clock is checked while a renewal is not yet due. One long timer would be wrong if the
 * clock jumps or the machine is suspended.
 */
const clockCheckMs = 20_000;

/** Renews the certificate until the signal is aborted. */
export async function keepRenewed(options: RenewalOptions, signal: AbortSignal): Promise<void> {
  for (let current = options.kept; !signal.aborted;) {
    if (current) await untilDue(current, options, signal);
    current = await getCertificate(options, signal);
  }
}

/**
 * Requests a certificate, retrying with backoff until one is issued, and writes it to its file.
 * @returns undefined if the signal is aborted first
 */
export async function getCertificate(
  { client, certificate, clock, randomness, logger, onRenewed, onFailed }: Omit<RenewalOptions, 'kept'>,
  signal: AbortSignal,
): Promise<KeyPair | undefined> {
  const { signerName: signer } = certificate;
  const attempt = async (): Promise<KeyPair> => {
    try {
      const pair = await requestCertificate(client, certificate, signal);
      writePair(certificate.file, pair);
      onRenewed(pair);
      logger.info('certificate issued', { signer });
      return pair;
    } catch (error) {
      if (!signal.aborted) onFailed?.();
      throw error;
    }
  };
  const warning = { logger, message: 'failed to obtain a certificate', fields: { signer } };
  // Only the abort ends the attempts.
  return await retry(attempt, { clock, signal, randomness, backoff: retries, warning }).catch(() => undefined);
}

/**
 * Waits until a certificate is due for renewal. Returns early if the clock is set back to before the start of the
 * certificate's validity.
 */
async function untilDue(
  { certificate }: KeyPair,
  { clock, randomness }: RenewalOptions,
  signal: AbortSignal,
): Promise<void> {
  const { validFrom, validTo } = new X509Certificate(certificate);
  const [fromMs, toMs] = [Date.parse(validFrom), Date.parse(validTo)];
  const dueMs = fromMs + (toMs - fromMs) * (0.7 + 0.2 * randomness.next());
  // If the signer's clock is ahead, a new certificate is not valid yet. Treat it as valid from now on, or it would be
  // replaced in a loop.
  const earliestMs = Math.min(fromMs, clock.wallMs());
  const round = (): NextRound => {
    const nowMs = clock.wallMs();
    return earliestMs <= nowMs && nowMs < dueMs ? { delayMs: Math.min(dueMs - nowMs, clockCheckMs) } : 'stop';
  };
  await repeat(round, { clock, signal, periodMs: clockCheckMs });
}
