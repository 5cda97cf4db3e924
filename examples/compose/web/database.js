import { readFileSync } from 'node:fs';
import pg from 'pg';

export const database = new pg.Pool({ password: readFileSync('/run/secrets/db_password', 'utf8').trim() });
