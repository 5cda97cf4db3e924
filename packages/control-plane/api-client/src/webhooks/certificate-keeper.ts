/**
 * Makes and renews the certificate of an operator's webhooks. Every replica runs the same steps, without an election:
 *
 * 1. If the certificate in the Secret is missing or in the last third of its life, replace it. Each certificate has its
 *    own CA, whose key is discarded.
 * 2. Add that CA, and the CA of the certificate in use, to every `caBundle`.
 * 3. Serve the new certificate once the API servers have had time to see the bundles.
 *
 * All writes are conditional on the resourceVersion, and a CA leaves a bundle only when it has expired. So the bundles
 * cover whatever any replica serves, however far it lags.
 */
import { randomBytes } from 'node:crypto';
import { secrets } from '@flotilla/api';
import { type Clock, type Logger, errorMessageOf, stringifyExactJson, repeat } from '@flotilla/base';
import { type KeyPair, makeCertificate } from '@flotilla/base/certificate';
import { isUsableCertificate } from '@flotilla/base/usable-certificate';
import type { ApiClient, ObjectName } from '../client/client.ts';
import { isConflict, isNotFound } from '../transport/errors.ts';
import { type BundleHolder, clientConfigsOf, expiryMs, extendBundle, hostOf } from './ca-bundles.ts';

interface Issued extends KeyPair {
  readonly authority: string;
}

export interface KeeperOptions {
  readonly client: ApiClient;
  readonly secret: ObjectName;
  readonly holders: readonly BundleHolder[];
  readonly lifetimeMs: number;
  readonly serve: (pair: KeyPair) => void;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface CertificateKeeper {
  run(signal: AbortSignal): Promise<void>;
  /** Says why no valid certificate is being served, if that is so. */
  problem(): string | undefined;
}

const subject = { commonName: 'webhook' };
/** A certificate is backdated for an API server whose clock is behind. */
const backdateMs = 3_600_000;
const conflictPauseMs = 50;

export function createCertificateKeeper(options: KeeperOptions): CertificateKeeper {
  const { client, holders, lifetimeMs, clock, logger } = options;
  /** The time between two rounds, and the time that API servers get to see a changed bundle. */
  const periodMs = Math.min(5000, lifetimeMs / 20);
  let served: Issued | undefined;
  /** The CA that all bundles had at the end of the last round. */
  let published: string | undefined;
  let failure: string | undefined;

  const sync = async (signal: AbortSignal): Promise<void> => {
    const stored = await Promise.all(
      holders.map(async ({ kind, name }) => ({ kind, object: await client.resource(kind).get({ name }, { signal }) })),
    );
    const hosts = [...new Set(stored.flatMap(({ object }) => clientConfigsOf(object).map(hostOf)))];
    // The bundles are repaired even if the Secret can't be read or renewed.
    const [obtained] = await Promise.allSettled([obtainCertificate(options, hosts, signal)]);
    const newest = obtained.status === 'fulfilled' ? obtained.value : undefined;
    const authorities = [served, newest].flatMap((one) => one?.authority ?? []);
    let isSettled = published === newest?.authority;
    let isOnlyAuthority = true;
    published = undefined;
    for (const { kind, object } of authorities.length > 0 ? stored : []) {
      const changed = structuredClone(object);
      for (const config of clientConfigsOf(changed))
        if (extendBundle(config, authorities, clock.wallMs()) > 1) isOnlyAuthority = false;
      if (stringifyExactJson(changed) === stringifyExactJson(object)) continue;
      isSettled = false;
      await client.resource(kind).update(changed, { signal });
    }
    if (obtained.status === 'rejected') throw obtained.reason;
    published = obtained.value.authority;
    // With a single CA, no replica serves anything else, so waiting would gain nothing.
    if (served?.certificate === obtained.value.certificate || !(isSettled || isOnlyAuthority)) return;
    served = obtained.value;
    options.serve(served);
  };

  return {
    async run(signal) {
      const round = async (): Promise<{ delayMs: number }> => {
        try {
          await sync(signal);
          failure = undefined;
          return { delayMs: periodMs };
        } catch (error) {
          const reason = errorMessageOf(error) + (isNotFound(error) ? ': apply the output of printManifests' : '');
          if (!isConflict(error) && !signal.aborted && reason !== failure)
            logger.warn('failed to sync the certificate', { reason });
          failure = reason;
          return { delayMs: Math.min(isConflict(error) ? conflictPauseMs : periodMs, served ? Infinity : 1000) };
        }
      };
      await repeat(round, { clock, signal, periodMs });
    },
    problem() {
      if (served && expiryMs(served.certificate) > clock.wallMs()) return undefined;
      return failure ?? 'the certificate is not in use yet';
    },
  };
}

/** Returns the certificate in the Secret, after replacing it if necessary. */
async function obtainCertificate(
  { client, secret: at, lifetimeMs, clock, logger }: KeeperOptions,
  hosts: readonly string[],
  signal: AbortSignal,
): Promise<Issued> {
  const secret = await client.resource(secrets).get(at, { signal });
  const read = (key: string): string => atob(secret.data?.[key] ?? '');
  const found = { authority: read('ca.crt'), certificate: read('tls.crt'), key: read('tls.key') };
  const nowMs = clock.wallMs();
  const wanted = { subject, hosts, authorities: found.authority, untilMs: nowMs + lifetimeMs / 3 };
  if (isUsableCertificate(found, wanted)) return found;

  const validity = { notBefore: new Date(nowMs - backdateMs), notAfter: new Date(nowMs + lifetimeMs) };
  const commonName = `webhook-ca-${randomBytes(8).toString('hex')}`;
  const issuer = await makeCertificate({ ...validity, subject: { commonName }, purpose: { type: 'authority' } });
  const pair = await makeCertificate({ ...validity, subject, purpose: { type: 'server', hosts } }, issuer);
  const data = { 'ca.crt': btoa(issuer.certificate), 'tls.crt': btoa(pair.certificate), 'tls.key': btoa(pair.key) };
  await client.resource(secrets).update({ ...secret, data }, { signal });
  logger.info('issued a webhook certificate', { hosts: hosts.join(), expires: validity.notAfter.toISOString() });
  return { ...pair, authority: issuer.certificate };
}
