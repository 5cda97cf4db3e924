/**
 * Shows the live view of a cluster, which is redrawn in place on a terminal. If the output is not a terminal, it prints
 * a line for each change instead.
 */
import { type Clock, repeat } from '@flotilla/base';
import type { AdminClients, RunningProcess } from '@flotilla/cluster';
import { Activity } from './activity.ts';
import { followObjects } from './followed-objects.ts';
import { type ClusterView, followElections, observeCluster } from '@flotilla/cluster/observe';
import { renderChanges, scheduledBetween } from './render.ts';
import type { LiveScreen } from '../terminal/screen.ts';
import { type Frame, renderSummary } from './summary.ts';

export interface LiveViewOptions {
  readonly admin: AdminClients;
  readonly screen: LiveScreen;
  readonly frame: () => Frame;
  readonly processes: () => readonly RunningProcess[];
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

const periodMs = 1000;

/** Refreshes and draws the live view until `signal` is aborted. */
export async function runLiveView({ admin, screen, frame, processes, clock, signal }: LiveViewOptions): Promise<void> {
  const activity = new Activity(clock);
  const objects = followObjects(admin.api, { onChange: activity.note });
  const elections = followElections(admin, { onChange: activity.note, clock, signal });
  let before: ClusterView | undefined;
  let lookedMs = clock.monotonicMs();
  let statesBefore = '';
  let scheduledPerSecond = 0;
  const refresh = async (): Promise<void> => {
    const states = processes().map(({ pid, state }) => `${pid} ${state}`);
    if (states.join() !== statesBefore) activity.note();
    statesBefore = states.join();
    if (activity.claimRefresh()) {
      const view = await observeCluster(admin, signal, { objects: objects.read, elections: elections.read });
      if (signal.aborted) return;
      const changes = before ? renderChanges(before, view) : [];
      if (changes.length > 0) activity.note();
      const nowMs = clock.monotonicMs();
      // The number of newly scheduled pods is known only if the previous refresh had the full list of pods.
      const scheduled =
        before?.apiAnswers === true && before.counted?.pods === undefined ? scheduledBetween(before, view) : 0;
      scheduledPerSecond = (scheduled * 1000) / Math.max(1, nowMs - lookedMs);
      lookedMs = nowMs;
      if (!screen.isTerminal && changes.length > 0) screen.print(changes.join('\n'));
      before = view;
    }
    const latest = before;
    const shown = { ...frame(), processes: processes(), scheduledPerSecond };
    // Draw even if the cluster was not polled in this round, because the terminal may have been resized.
    if (latest && screen.isTerminal) screen.draw((size) => renderSummary(latest, { ...shown, ...size }));
  };
  await repeat(refresh, { clock, signal, periodMs });
  await Promise.all([objects.close(), elections.close()]);
}
