/**
 * Types of what the dashboard's proxy answers at `/dashboard/answers/NAME`. The proxy runs the code of Flotilla's
 * commands for them, with the user's credentials. The parameters `namespace` and `name` select the objects.
 */
import type { ContainerStatus } from '../object.ts';

export interface DashboardAnswers {
  /** The output of `flotilla why`. */
  readonly why: string;
  /** The scheduler's reasons for holding pods back, each with its pod's UID. */
  readonly waits: readonly (readonly [uid: string, reason: string])[];
  /** A claim's rows of `flotilla volume list`. */
  readonly claim: readonly ClaimPlace[];
  /** Sentences that say what follows if a claim is deleted. */
  readonly 'claim-deletion': readonly string[];
  readonly 'compose-ps': readonly ComposeService[];
  /** The end of `flotilla compose logs` for the service with this name in its Compose file, oldest first. */
  readonly 'compose-logs': readonly Readonly<Record<'source' | 'time' | 'text', string>>[];
}

export interface ClaimPlace {
  /** Undefined if all nodes share the claim's directory, or if it has none. */
  readonly node?: string | undefined;
  readonly state: string;
  readonly used?: string | undefined;
  readonly lastBackup: string;
  readonly problem?: string | undefined;
}

export interface ComposeService {
  /** The UID of the StackService. */
  readonly uid: string | undefined;
  /** The service's name in its Compose file. */
  readonly name: string;
  /** The names of the PersistentVolumeClaims that its replicas mount when they run. */
  readonly claims: readonly string[];
  /** Its rows of `flotilla compose ps --all`. */
  readonly replicas: readonly ComposeReplica[];
}

interface ComposeReplica extends Readonly<Record<'Name' | 'Pod' | 'Node' | 'State' | 'Status', string>> {
  /** The status of its container. The row alone can't tell an OOM kill from `compose kill`. */
  readonly container?: ContainerStatus | undefined;
}
