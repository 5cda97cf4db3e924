/**
 * Spreads a busy client's writes over the API server processes behind one address, each of which has one thread.
 *
 * The address hands each new connection to another process. So while the client writes a lot, it opens connections,
 * asks who serves them, and keeps one for each process. A write goes to the process that its object's key selects,
 * which is the same in every client that knows the same processes.
 *
 * Everything else stays on the first connection: reads, which are consistent on every server, watches, elections and
 * Leases. A process that fails therefore fails only the writes that it has in flight.
 */
import { type Clock, type Timer, isRecord, timeoutSignal } from '@flotilla/base';
import { type Transport, type Write, writeAlone } from './transport.ts';

interface Connection {
  readonly transport: Transport;
  calls: number;
  /** If true, the connection is closed after its last call. */
  isDropped: boolean;
}

/** The interval at which a busy client looks for processes. */
export const surveyPeriodMs = 2_000;
/** A client is busy if it makes this many writes in one period. */
export const busyWrites = 200;
/** After this many periods without being busy, a client closes its further connections. */
export const calmPeriods = 10;
const maxConnections = 16;

export function spreadTransport(open: () => Transport, clock: Clock): Transport {
  const connect = (): Connection => ({ transport: open(), calls: 0, isDropped: false });
  const first = connect();
  const further = new Set<Connection>();
  let routes: readonly Connection[] = [first];
  let [writes, sinceMs, calm] = [0, clock.monotonicMs(), 0];
  /** Runs until the next survey has finished. */
  let timer: Timer | undefined;
  let isOver = false;

  const drop = (connection: Connection): void => {
    connection.isDropped = true;
    if (connection.calls === 0 && further.delete(connection)) connection.transport.close();
  };
  const identify = (connection: Connection): Promise<string | undefined> =>
    Promise.resolve(connection.transport.identify?.({ signal: timeoutSignal(surveyPeriodMs) })).then(
      (process) => process,
      () => undefined,
    );

  /** Returns a connection to each process that answers, and drops the others. */
  const findProcesses = async (): Promise<ReadonlyMap<string, Connection>> => {
    const found = new Map<string, Connection>();
    const keeps = (connection: Connection, id: string | undefined): boolean => {
      const isNew = id !== undefined && !found.has(id);
      if (isNew) found.set(id, connection);
      else if (connection !== first) drop(connection);
      return isNew;
    };
    const known = [first, ...[...further].filter(({ isDropped }) => !isDropped)];
    const ids = await Promise.all(known.map(identify));
    for (const [index, connection] of known.entries()) keeps(connection, ids[index]);
    // The processes take connections in turn, so a new one is at most as many attempts away as there are known ones.
    for (let misses = 0; misses <= found.size && found.size < maxConnections && ids[0] !== undefined && !isOver;) {
      const connection = connect();
      further.add(connection);
      if (!keeps(connection, await identify(connection))) misses++;
    }
    return found;
  };

  const survey = async (): Promise<void> => {
    const found = [...(await findProcesses())].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, connection]) => connection);
    // The first connection's process also sends the watch events, so it gets no writes if enough others can.
    routes = found.length > 2 ? found.filter((connection) => connection !== first) : found;
  };
  const endPeriod = async (): Promise<void> => {
    calm = writes >= busyWrites ? 0 : calm + 1;
    [writes, sinceMs] = [0, clock.monotonicMs()];
    if (calm < calmPeriods) await survey();
    timer = undefined;
    if (isOver) return;
    if (calm < calmPeriods && further.size > 0) {
      timer = clock.after(surveyPeriodMs, () => void endPeriod(), { unref: true });
    } else {
      routes = [first];
      for (const connection of further) drop(connection);
    }
  };
  const count = (amount: number): void => {
    writes += amount;
    if (timer || writes < busyWrites || isOver || first.transport.protocol() !== 'grpc') return;
    const elapsedMs = clock.monotonicMs() - sinceMs;
    if (elapsedMs * busyWrites > surveyPeriodMs * writes) [writes, sinceMs] = [0, clock.monotonicMs()];
    else timer = clock.after(Math.max(0, surveyPeriodMs - elapsedMs), () => void endPeriod(), { unref: true });
  };

  const routeOf = (write: Write): number => (routes.length < 2 ? 0 : hashOf(keyOf(write)) % routes.length);
  const send = async <T>(all: readonly Write[], call: (transport: Transport) => Promise<T>): Promise<T> => {
    count(all.length);
    const routed = all[0] && all[0].ref.resource !== 'leases' ? routes[routeOf(all[0])] : undefined;
    const connection = routed && !routed.isDropped ? routed : first;
    connection.calls++;
    try {
      return await call(connection.transport);
    } finally {
      connection.calls--;
      if (connection.isDropped) drop(connection);
    }
  };
  const alone = (write: Write): Promise<unknown> => send([write], (transport) => writeAlone(transport, write));
  const { writeMany } = first.transport;
  return {
    ...first.transport,
    routeOf,
    create: (ref, body, options) => alone({ verb: 'create', ref, body, options }),
    update: (ref, body, options) => alone({ verb: 'update', ref, body, options }),
    patch: (ref, body, options) => alone({ verb: 'patch', ref, body, options }),
    delete: (ref, body, options) => alone({ verb: 'delete', ref, body, options }),
    ...(writeMany && { writeMany: (all, options) => send(all, (by) => (by.writeMany ?? writeMany)(all, options)) }),
    close() {
      isOver = true;
      timer?.cancel();
      for (const { transport } of [first, ...further]) transport.close();
    },
  };
}

function keyOf({ ref, body }: Write): string {
  if (ref.name) return `${ref.namespace ?? ''}/${ref.name}`;
  const { name, generateName } = isRecord(body) && isRecord(body['metadata']) ? body['metadata'] : {};
  return `${ref.namespace ?? ''}/${String(name ?? generateName)}`;
}

/** Returns the 32-bit FNV-1a hash of the text, without its weak lowest bits. */
function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193);
  return hash >>> 8;
}
