// A PostgreSQL for one journey.
//
// Owns: the server and its folder. Invariants: it listens only on a Unix socket in that folder; `stop` removes both.

import { execFileSync, spawn } from 'node:child_process';
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { createInterface } from 'node:readline';
import { Skip } from './steps.mjs';

/** Debian keeps the programs of each version below this folder, outside the search path. */
const DEBIAN = '/usr/lib/postgresql';
/** The server refuses to run as root. */
const NOBODY = 65_534;
const START_TIMEOUT_MS = 60_000;

function programs() {
  const versions = existsSync(DEBIAN) ? readdirSync(DEBIAN).sort((one, other) => other - one) : [];
  const folders = [...versions.map((version) => join(DEBIAN, version, 'bin')), ...process.env.PATH.split(delimiter)];
  const found = folders.find((folder) => ['initdb', 'postgres', 'psql'].every((name) => existsSync(join(folder, name))));
  if (!found) throw new Skip('PostgreSQL is not installed (Debian: apt-get install postgresql)');
  return found;
}

/** Gives the connection string, a function that runs SQL and returns its output, and how to end the server. */
export async function startPostgres() {
  const bin = programs();
  const folder = mkdtempSync(join(tmpdir(), 'quorate-journey-'));
  const how = { cwd: folder, encoding: 'utf8', env: { LC_ALL: 'C' } };
  if (process.getuid() === 0) {
    chownSync(folder, NOBODY, NOBODY);
    Object.assign(how, { uid: NOBODY, gid: NOBODY });
  }
  let server;
  let ended;
  const stop = async () => {
    server?.kill('SIGQUIT');
    await ended;
    rmSync(folder, { recursive: true, force: true });
  };
  try {
    execFileSync(join(bin, 'initdb'), ['-D', 'data', '-U', 'postgres', '-A', 'trust', '-E', 'UTF8', '--no-sync'], how);
    server = spawn(join(bin, 'postgres'), ['-D', 'data', '-k', folder, '-h', '', '-F'], { ...how, stdio: ['ignore', 'ignore', 'pipe'] });
    ended = new Promise((done) => server.once('exit', done));
    await new Promise((ready, failed) => {
      let last = '';
      createInterface({ input: server.stderr }).on('line', (line) => {
        last = line;
        if (line.includes('ready to accept')) ready();
      });
      ended.then((code) => failed(new Error(`PostgreSQL ended with ${code}: ${last}`)));
      setTimeout(() => failed(new Error(`PostgreSQL was not ready in time: ${last}`)), START_TIMEOUT_MS).unref();
    });
  } catch (error) {
    await stop();
    throw error;
  }
  const url = `host=${folder} user=postgres dbname=postgres`;
  const sql = (input) => execFileSync(join(bin, 'psql'), ['-XqAt', '-v', 'ON_ERROR_STOP=1', '-d', url], { ...how, input }).trim();
  return { url, sql, stop };
}
