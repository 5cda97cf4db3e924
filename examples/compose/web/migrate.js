import { database } from './database.js';

await database.query('create table if not exists entries (id serial primary key, text text not null)');
await database.end();
console.log('migrated');
