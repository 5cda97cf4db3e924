/**
 * Renews the certificates of a running cluster after two thirds of their lifetime, and reissues them if the clock has
 * moved outside their validity period. Store members and API clients reload their certificates. Components that cannot
 * reload are restarted.
 */
import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { createTaskGroup, systemRandomness, repeat } from '@flotilla/base';
import { ensureCertificatesOnThread } from './certificate-maker.ts';
import { certificateFiles, renewBeforeMs } from './cluster-certificates.ts';
import { writeKubeconfig } from './credentials.ts';
import type { Component } from '../manager/component.ts';
import type { CertificatesOptions, KubeconfigsOptions } from './credential-jobs.ts';

export type CertificateRenewalOptions = Pick<CertificatesOptions, 'authorities'> & KubeconfigsOptions;

/**
 * How often the certificates' validity is checked. A single long timer would not work, because the clock may jump and a
 * laptop may sleep.
 */
const checkPeriodMs = 10_000;
/** Maximum random delay of a renewal, so that servers that were set up together do not all restart at the same time. */
const maxJitterMs = 24 * 60 * 60 * 1000;

export const certificateRenewal: Component<CertificateRenewalOptions> = {
  start({ authorities, kubeconfigs }, context) {
    const [clock, logger, group] = [context.clock, context.logger(), createTaskGroup()];
    const jitterMs = systemRandomness.next() * maxJitterMs;
    let validity: Validity | undefined;

    /** Renews the certificates and kubeconfigs if they are due. Returns true if it renewed them. */
    async function renewIfDue(): Promise<boolean> {
      const nowMs = clock.wallMs();
      const ensure = () =>
        ensureCertificatesOnThread(authorities.map((one) => ({ ...one, keepsAuthorities: true, nowMs })));
      // Running components still have the old certificate, so they need no restart.
      if (listCertificateFiles(authorities).some(isTruncated)) {
        await ensure();
        logger.warn('replaced a truncated certificate file');
      }
      validity ??= commonValidity(authorities);
      if (validity.fromMs <= nowMs && nowMs < validity.toMs - renewBeforeMs + jitterMs) return false;
      await ensure();
      for (const kubeconfig of kubeconfigs) await writeKubeconfig(kubeconfig, { selects: false });
      logger.info('renewed the certificates');
      return true;
    }

    const renewed = new Promise<void>((resolve) => {
      const round = async () => {
        if (!(await renewIfDue())) return undefined;
        resolve();
        return 'stop' as const;
      };
      const warning = { logger, message: 'failed to renew the certificates; retrying' };
      group.run('certificate renewal', (signal) =>
        repeat(round, { clock, signal, periodMs: checkPeriodMs, initialDelayMs: checkPeriodMs, warning }),
      );
    });
    return Promise.resolve({ renewed, close: () => group.close() });
  },
};

function listCertificateFiles(authorities: CertificateRenewalOptions['authorities']): readonly string[] {
  return authorities.flatMap(({ directory, specs }) =>
    specs.map(({ id }) => certificateFiles(directory, id).certificate),
  );
}

function isTruncated(file: string): boolean {
  return existsSync(file) && !readFileSync(file, 'utf8').includes('-----END CERTIFICATE-----');
}

/** A validity period. Both ends are in milliseconds since the epoch. */
interface Validity {
  readonly fromMs: number;
  readonly toMs: number;
}

/** Returns the period during which all of the certificates are valid. */
function commonValidity(authorities: CertificateRenewalOptions['authorities']): Validity {
  const all = listCertificateFiles(authorities).map((file) => new X509Certificate(readFileSync(file)));
  return {
    fromMs: Math.max(...all.map(({ validFrom }) => Date.parse(validFrom))),
    toMs: Math.min(...all.map(({ validTo }) => Date.parse(validTo))),
  };
}
