/**
 * Renews a node's certificate. A kubelet without one requests it at once. It requests the next one after 70 to 90 % of
 * the current one's life, as Kubernetes' kubelet does. The random share keeps nodes that started together from renewing
 * together.
 */
import { X509Certificate } from 'node:crypto';
import type { ApiClient } from '@flotilla/api-client';
import { createBackoff, errorMessageOf, sleep, type Clock, type Logger, type Randomness } from '@flotilla/base';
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
  /** Called with each new certificate, which is already stored in its file. */
  onRenewed(pair: KeyPair): void;
  /** Called after each attempt that has failed. */
  onFailed?(): void;
}

/** Waits between attempts that failed: an approver that refuses now may be told to agree later. */
const retries = { initialMs: 1_000, maxMs: 300_000 };

/** A timer can't wait for a date: the clock may jump, and a laptop may sleep. */
const clockCheckMs = 20_000;

/** Renews the certificate until the signal is aborted. */
export async function keepRenewed(options: RenewalOptions, signal: AbortSignal): Promise<void> {
  for (let current = options.kept; !signal.aborted;) {
    if (current) await untilDue(current, options, signal);
    current = await getCertificate(options, signal);
  }
}

/** Requests a certificate until one is issued. @returns undefined if the signal was aborted first */
export async function getCertificate(
  { client, certificate, clock, randomness, logger, onRenewed, onFailed }: Omit<RenewalOptions, 'kept'>,
  signal: AbortSignal,
): Promise<KeyPair | undefined> {
  const backoff = createBackoff(retries, randomness);
  const { signerName: signer } = certificate;
  while (!signal.aborted) {
    try {
      const pair = await requestCertificate(client, certificate, signal);
      writePair(certificate.file, pair);
      onRenewed(pair);
      logger.info('certificate issued', { signer });
      return pair;
    } catch (error) {
      if (signal.aborted) return undefined;
      onFailed?.();
      logger.warn('failed to obtain a certificate', { signer, reason: errorMessageOf(error) });
      await sleep(clock, backoff.nextMs(), signal);
    }
  }
  return undefined;
}

/** Also ends when the clock has gone back to before the certificate's start. */
async function untilDue(
  { certificate }: KeyPair,
  { clock, randomness }: RenewalOptions,
  signal: AbortSignal,
): Promise<void> {
  const { validFrom, validTo } = new X509Certificate(certificate);
  const [fromMs, toMs] = [Date.parse(validFrom), Date.parse(validTo)];
  const dueMs = fromMs + (toMs - fromMs) * (0.7 + 0.2 * randomness.next());
  // A certificate from a signer whose clock is ahead must not be replaced again and again.
  const earliestMs = Math.min(fromMs, clock.wallMs());
  for (let nowMs = clock.wallMs(); earliestMs <= nowMs && nowMs < dueMs && !signal.aborted; nowMs = clock.wallMs()) {
    await sleep(clock, Math.min(dueMs - nowMs, clockCheckMs), signal);
  }
}
