/**
 * Runs table-driven plugin tests. Each row checks the result of one plugin of the default profile for every node of a
 * small cluster.
 */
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
  /**
   * The expected result for each node name: the plugin's score, or a boolean for whether the node passes the plugin's
   * filter.
   */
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
