/** A table of rules: each row asks one plugin of the standard profile about each node of a small cluster. */
import type { KubeObject, Pod } from '@flotilla/api';
import {
  composeProfile,
  contextOf,
  defaultProfileConfiguration,
  explainPod,
  planProfile,
  snapshotOf,
  tableOf,
} from '@flotilla/scheduler';
import t from 'tap';

interface Row {
  readonly rule: string;
  readonly plugin: string;
  readonly args?: unknown;
  readonly cluster: readonly KubeObject[];
  readonly pod: Pod;
  /** Node → the plugin's score, or whether the plugin lets the pod on the node. */
  readonly answers: Readonly<Record<string, number | boolean>>;
}

export function testRows(rows: readonly Row[]): void {
  for (const { rule, plugin, args, cluster, pod: coming, answers } of rows) {
    t.test(`${plugin}: ${rule}`, async (t) => {
      const snapshot = snapshotOf(cluster);
      const plan = await planProfile(
        { ...defaultProfileConfiguration, pluginConfig: args ? [{ name: plugin, args }] : [] },
        '.',
      );
      const given = explainPod(coming, tableOf(snapshot), composeProfile(plan, contextOf(snapshot))).map((one) => {
        if (one.outcome === 'refuses') return [one.node, one.refusal.plugin === plugin ? false : one.refusal];
        return [one.node, answers[one.node] === true || one.scores.find((score) => score.plugin === plugin)?.score];
      });
      t.strictSame(Object.fromEntries(given), answers);
    });
  }
}
