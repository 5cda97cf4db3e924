/**
 * Renews the certificates of a running cluster at two thirds of their life, and reissues them when the clock has moved
 * outside it. Members and API clients reload theirs; the assembly restarts the components that can't.
 */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createTaskGroup, errorMessageOf, sleep, systemRandomness } from '@flotilla/base';
import { ensureCertificatesOnThread } from './certificate-maker.ts';
import { certificateFiles, renewBeforeMs } from './cluster-certificates.ts';
import { writeKubeconfig } from './credentials.ts';
import type { Component } from '../manager/component.ts';
import type { CertificatesOptions, KubeconfigsOptions } from './credential-jobs.ts';

export type CertificateRenewalOptions = Pick<CertificatesOptions, 'authorities'> & KubeconfigsOptions;

/** A timer can't wait for a date: the clock may jump, and a laptop may sleep. */
const checkPeriodMs = 10_000;
/** Servers that were set up together must not restart together. */
const maxJitterMs = 24 * 60 * 60 * 1000;

export const certificateRenewal: Component<CertificateRenewalOptions> = {
  start({ authorities, kubeconfigs }, context) {
    const [clock, logger, group] = [context.clock, context.logger(), createTaskGroup()];
    const jitterMs = systemRandomness.next() * maxJitterMs;
    let validity: Validity | undefined;

    /** @returns whether it has renewed them */
    async function renewIfDue(): Promise<boolean> {
      validity ??= commonValidity(authorities);
      const nowMs = clock.wallMs();
      if (validity.fromMs <= nowMs && nowMs < validity.toMs - renewBeforeMs + jitterMs) return false;
      await ensureCertificatesOnThread(authorities.map((one) => ({ ...one, keepsAuthorities: true, nowMs })));
      for (const kubeconfig of kubeconfigs) writeKubeconfig(kubeconfig);
      logger.info('renewed the certificates');
      return true;
    }

    const renewed = new Promise<void>((resolve) => {
      group.run('certificate renewal', async (signal) => {
        for (;;) {
          await sleep(clock, checkPeriodMs, signal);
          if (signal.aborted) return;
          try {
            if (await renewIfDue()) return resolve();
          } catch (error) {
            logger.warn('failed to renew the certificates; retrying', { reason: errorMessageOf(error) });
          }
        }
      });
    });
    return Promise.resolve({ renewed, close: () => group.close() });
  },
};

/** Milliseconds since the epoch. */
interface Validity {
  readonly fromMs: number;
  readonly toMs: number;
}

/** The time in which all certificates are valid. */
function commonValidity(authorities: CertificateRenewalOptions['authorities']): Validity {
  const all = authorities.flatMap(({ directory, specs }) =>
    specs.map(({ id }) => new X509Certificate(readFileSync(certificateFiles(directory, id).certificate))),
  );
  return {
    fromMs: Math.max(...all.map(({ validFrom }) => Date.parse(validFrom))),
    toMs: Math.min(...all.map(({ validTo }) => Date.parse(validTo))),
  };
}
