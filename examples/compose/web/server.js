import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { createClient } from '@redis/client';
import { database } from './database.js';

const cache = await createClient({ url: 'redis://cache' }).on('error', console.error).connect();

createServer(async (request, response) => {
  if (request.method === 'POST') await database.query('insert into entries (text) values ($1)', [await text(request)]);
  const { rows } = await database.query('select text from entries order by id');
  response.setHeader('content-type', 'application/json');
  response.end(`${JSON.stringify({ entries: rows.map((row) => row.text), visits: await cache.incr('visits') })}\n`);
}).listen(3000);

process.on('SIGTERM', () => process.exit());
