/**
 * Reports a failed postStart hook in the status of a pod with Docker options. Kubernetes only records an Event, so the
 * stopped container would look as if its program had exited by itself, possibly with code 0.
 */
import { type Pod, dockerAnnotation, failedPostStartHook } from '@flotilla/api';
import type { ContainerView } from '../pod/pod-view.ts';

/** Remembers the latest failed postStart hook of one pod. */
export interface HookFailures {
  readonly record: (containerId: string, output: string) => void;
  /** Returns the view with the hook's failure as its termination message, if it is that container's. */
  readonly explain: (pod: Pod, view: ContainerView) => ContainerView;
}

const outputMaxLength = 1024;

export function createHookFailures(): HookFailures {
  let latest: { readonly id: string; readonly message: string } | undefined;
  return {
    record(id, output) {
      latest = { id, message: failedPostStartHook.describe(output.slice(-outputMaxLength)) };
    },
    explain: ({ metadata }, view) =>
      latest?.id === view.id && metadata.annotations?.[dockerAnnotation] ? { ...view, message: latest.message } : view,
  };
}
