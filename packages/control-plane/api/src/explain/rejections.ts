/**
 * Reads why an API server has rejected a request, where the Status has no reason or cause for it. The messages are
 * those of Kubernetes, and no other file may match them. This file also runs in a browser.
 */
/* oxlint-disable mechanisms/no-error-text -- this is the adapter of the API server's messages */
import type { Status } from '../object.ts';

/** The Status cause for a Service that asks for a port that a Service in another namespace uses. Specific to Flotilla. */
export const portInUseCause = 'PortInUse';

/** The first match counts. Webhooks and policies come first, because their authors' text may quote any other message. */
const patterns = [
  ['webhook-denied', /admission webhook "[^"]*" denied/],
  ['webhook-failed', /failed calling webhook "/],
  ['policy-denied', /[Pp]olicy '[^']*'( with binding '[^']*')? denied request/],
  ['unauthorized', / cannot \w+ resource /],
  ['quota-exceeded', /exceeded quota: /],
  ['quota-uncountable', /(failed|status unknown for) quota: /],
  ['cluster-ip-taken', /provided IP is already allocated/],
  // An API server of 0.2.0 sends "choose another port" without `portInUseCause`.
  ['port-taken', /provided port is already allocated|; choose another port$/],
  // The message begins with "object is being deleted" if the name belongs to a terminating object.
  ['exists', /^\S+ "[^"]*" already exists$/],
  // The built-in mutating admission plugins could not fill in a pod's ServiceAccount, priority or overhead.
  [
    'pod-incomplete',
    /is forbidden: (error looking up service account|no PriorityClass with name|the \w+ value of (priority|PreemptionPolicy)|pod rejected: )/,
  ],
] as const;

type RejectionType = (typeof patterns)[number][0];

/** Returns undefined for any other rejection. */
export function classifyRejection({
  message = '',
  details,
}: Pick<Status, 'message' | 'details'>): RejectionType | undefined {
  const type = patterns.find(([, pattern]) => pattern.test(message))?.[0];
  return type ?? (details?.causes?.some(({ reason }) => reason === portInUseCause) ? 'port-taken' : undefined);
}

interface MissingObject {
  /** The kind or the resource in lower case and without its group, such as `priorityclass` or `namespaces`. */
  readonly type: string;
  readonly name: string;
}

/** Returns the objects that a rejection names as missing. */
export function listMissingObjects({ message = '' }: Pick<Status, 'message'>): readonly MissingObject[] {
  return [
    ...message.matchAll(/(?<![\w.])(\w+)(?:\.[\w.]+)? "([^"]*)" not found/g),
    ...message.matchAll(/no (\w+) with name (\S+) was found/g),
  ].map(([, type = '', name = '']) => ({ type: type.toLowerCase(), name }));
}
