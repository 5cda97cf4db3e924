/** The period in which a certificate is valid. */
import { X509Certificate } from 'node:crypto';

const minuteMs = 60_000;
/** Clocks of other machines may be behind. */
const backdateMs = 5 * minuteMs;
/** A certificate with a shorter life than this gets its whole life from now, not from the backdated start. */
const shortLifeMs = 8 * 60 * minuteMs;
const shortestLifeMs = 10 * minuteMs;

export interface ValidityRequest {
  readonly expirationSeconds: number | undefined;
  readonly longestLifeMs: number;
  readonly nowMs: number;
  /** PEM: no certificate outlives that of its authority. */
  readonly authority: string;
}

/** @throws Error when the authority's certificate has expired. */
export function validityOf(request: ValidityRequest): { readonly notBefore: Date; readonly notAfter: Date } {
  const { nowMs, longestLifeMs, authority } = request;
  const askedMs = request.expirationSeconds === undefined ? longestLifeMs : request.expirationSeconds * 1000;
  const lifeMs = Math.min(Math.max(askedMs, shortestLifeMs), longestLifeMs);
  const { validTo } = new X509Certificate(authority);
  if (nowMs >= Date.parse(validTo)) throw new Error(`the signer has expired: ${validTo}`);
  const endMs = nowMs + lifeMs - (lifeMs < shortLifeMs ? 0 : backdateMs);
  return { notBefore: new Date(nowMs - backdateMs), notAfter: new Date(Math.min(endMs, Date.parse(validTo))) };
}
