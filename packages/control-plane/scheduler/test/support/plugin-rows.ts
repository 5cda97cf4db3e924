/** A table of rules: each row asks one plugin of the standard profile about each node of a small cluster. */
import type { KubeObject, Pod } from '@flotilla/api';
import {
  composeProfile,
  createReadOnlyContext,
  defaultProfileConfiguration,
  explainPod,
  leanPod,
  planProfile,
  buildSnapshot,
  buildNodeTable,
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
      const plan = await planProfile(
        { ...defaultProfileConfiguration, pluginConfig: args ? [{ name: plugin, args }] : [] },
        '.',
      );
      const given = (kept: (whole: Pod) => Pod) => {
        const snapshot = buildSnapshot(cluster.map((object) => (object.kind === 'Pod' ? kept(object as Pod) : object)));
        return explainPod(
          kept(coming),
          buildNodeTable(snapshot),
          composeProfile(plan, createReadOnlyContext(snapshot)),
        ).map((one) => {
          if (one.outcome === 'rejects') return [one.node, one.rejection.plugin === plugin ? false : one.rejection];
          return [one.node, answers[one.node] === true || one.scores.find((score) => score.plugin === plugin)?.score];
        });
      };
      t.strictSame(Object.fromEntries(given((whole) => whole)), answers);
      t.strictSame(Object.fromEntries(given(leanPod)), answers, 'with only the fields that a scheduler keeps of pods');
    });
  }
}
