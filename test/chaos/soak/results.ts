/** The files that a soak run writes for one cluster. They are updated after each sample, so a run that is killed leaves them too. */
import { appendFileSync, cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorCodeOf } from '@flotilla/base';
import type { SoakCluster } from './clusters.ts';
import { drawSeries } from './drawing.ts';
import { type Sample, collectSeries, describeSubject } from './measurements.ts';
import { type Judgement, isFailure, judge } from './verdict.ts';

export interface Results {
  /** The samples so far, without the lists of counted items. */
  readonly samples: readonly Sample[];
  /** Records a sample, redraws the charts, and saves the logs. */
  add(sample: Sample): void;
  saveLogs(): void;
  /** Judges the samples, writes the verdict, and marks the failures in the charts. */
  conclude(): readonly Judgement[];
}

/** @param minutes the planned length of the run */
export function openResults(directory: string, { name, machines }: SoakCluster, minutes: number): Results {
  const samples: Sample[] = [];
  const pathOf = (suffix: string): string => join(directory, `${name}${suffix}`);

  const saveLogs = (): void => {
    for (const { host, daemon, state } of machines) {
      const logs = join(directory, 'logs', host.name);
      mkdirSync(logs, { recursive: true });
      writeFileSync(join(logs, 'output.log'), daemon.output());
      try {
        cpSync(host.path(`${state}/logs`), logs, { recursive: true });
      } catch (error) {
        // Ignore a missing file: a log was rotated while it was being copied, or Ctrl-C has stopped the test host. The
        // logs that were saved with the previous sample remain.
        if (errorCodeOf(error) !== 'ENOENT') throw error;
      }
    }
  };

  return {
    samples,
    saveLogs,
    add({ minute, measurements }) {
      const sample = { minute, measurements: measurements.map((one) => ({ ...one, items: undefined })) };
      samples.push(sample);
      appendFileSync(pathOf('-samples.jsonl'), `${JSON.stringify(sample)}\n`);
      const items = measurements.flatMap((one) =>
        (one.items ?? []).map((item) => `${describeSubject(one)}: ${item}\n`),
      );
      writeFileSync(pathOf(minute < minutes / 2 ? '-items-halfway.txt' : '-items-last.txt'), items.sort().join(''));
      writeFileSync(pathOf('.svg'), drawSeries(collectSeries(samples), minutes, new Set()));
      saveLogs();
    },
    conclude() {
      const allSeries = collectSeries(samples);
      const judgements = judge(allSeries, samples.at(-1)?.minute ?? 0);
      const failed = new Set(judgements.filter(isFailure).map(({ series }) => series));
      writeFileSync(pathOf('.svg'), drawSeries(allSeries, minutes, failed));
      writeFileSync(
        pathOf('-verdict.txt'),
        judgements.map(({ outcome, text }) => `${outcome.padEnd(8)}${text}\n`).join(''),
      );
      return judgements;
    },
  };
}
