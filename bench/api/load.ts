/**
 * Generates load on an API server in two ways: a fixed number of requests, or as many requests as possible in a fixed
 * time.
 */
import type { Answer, Connection } from './connection.ts';

type Connect = () => Promise<Connection>;

/**
 * Waits for a response and checks that it is successful.
 * @throws Error if the HTTP status is 300 or higher
 */
export async function checked(answer: Promise<Answer>): Promise<void> {
  const { code, body } = await answer;
  if (code >= 300) throw new Error(`${code}: ${body().toString().slice(0, 300)}`);
}

/** Creates `count` objects in a collection, 20 at a time. */
export async function fill(
  { connect, path }: { readonly connect: Connect; readonly path: string },
  count: number,
  bodyOf: (index: number) => string,
): Promise<void> {
  let next = 0;
  const work = async (): Promise<void> => {
    const connection = await connect();
    while (next < count) await checked(connection.send('POST', path, bodyOf(next++)));
    connection.close();
  };
  await Promise.all(Array.from({ length: Math.min(20, count) }, work));
}

/**
 * Runs `clients` concurrent clients for `seconds`, each sending one request at a time. Returns the total number of
 * requests per second.
 */
export async function measureCallRate(
  connect: Connect,
  call: (connection: Connection) => Promise<unknown>,
  { clients, seconds }: Readonly<Record<'clients' | 'seconds', number>>,
): Promise<number> {
  const connections = await Promise.all(Array.from({ length: clients }, () => connect()));
  const startMs = performance.now();
  const endMs = startMs + seconds * 1_000;
  let calls = 0;
  const work = async (connection: Connection): Promise<void> => {
    for (; performance.now() < endMs; calls++) await call(connection);
  };
  await Promise.all(connections.map(work));
  const rate = (calls * 1_000) / (performance.now() - startMs);
  for (const connection of connections) connection.close();
  return rate;
}
