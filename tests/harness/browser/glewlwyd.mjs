/** Debian's Glewlwyd as an OpenID Connect provider on loopback. `tests/tools/install` unpacks it. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort } from './cluster.mjs';
import { demand, skip } from './demand.mjs';
import { eventually } from './eventually.mjs';

const FILES = new URL('../../../target/clients/glewlwyd', import.meta.url).pathname;
const PROGRAM = join(FILES, 'usr/bin/glewlwyd');
const MEDIA_TYPES = { html: 'text/html', js: 'application/javascript', css: 'text/css', json: 'application/json' };

function configuration(port, url, database) {
	const modules = join(FILES, 'usr/lib/glewlwyd');
	const types = Object.entries(MEDIA_TYPES).map(([extension, type]) => `{ extension = ".${extension}"; mime_type = "${type}"; }`);
	return `port = ${port}; bind_address = "127.0.0.1"; external_url = "${url}"; api_prefix = "api"; login_url = "login.html";
		log_mode = "console"; log_level = "ERROR"; cookie_secure = 0; hash_algorithm = "SHA512";
		admin_scope = "g_admin"; profile_scope = "g_profile";
		static_files_path = "${FILES}/webapp/"; static_files_mime_types = (${types.join(', ')});
		user_module_path = "${modules}/user"; client_module_path = "${modules}/client";
		user_auth_scheme_module_path = "${modules}/scheme"; plugin_module_path = "${modules}/plugin";
		database = { type = "sqlite3"; path = "${database}"; };\n`;
}

export class Glewlwyd {
	#folder = mkdtempSync(join(tmpdir(), 'kepler-glewlwyd-'));
	#child;
	#cookie = '';

	/** Starts it with a client `kepler` that returns to `redirect`, and with these users, whose password is `password`. */
	async start({ redirect, secret, users, password }) {
		if (!existsSync(PROGRAM)) skip('glewlwyd');
		const port = await freePort();
		this.url = `http://localhost:${port}`;
		this.issuer = `${this.url}/api/oidc`;
		const [database, settings] = ['glewlwyd.db', 'glewlwyd.conf'].map((name) => join(this.#folder, name));
		execFileSync(demand('sqlite3'), [database], { input: readFileSync(join(FILES, 'usr/share/dbconfig-common/data/glewlwyd/install/sqlite3')) });
		writeFileSync(settings, configuration(port, this.url, database));
		this.#child = spawn(PROGRAM, [`--config-file=${settings}`], { stdio: ['ignore', 'inherit', 'inherit'] });
		await eventually('Glewlwyd listens', () => fetch(`${this.url}/config`).then(Boolean, () => false));

		const signedIn = await this.#send('POST', 'auth/', { username: 'admin', password: 'password' });
		this.#cookie = signedIn.headers.get('set-cookie').split(';')[0];
		await this.#send('POST', 'mod/plugin/', { module: 'oidc', name: 'oidc', display_name: 'OIDC', parameters: this.#pluginParameters() });
		// Without a required password, it would take any visitor for signed in.
		await this.#send('PUT', 'scope/openid', { display_name: 'Open ID', password_required: true, password_max_age: 0, scheme: {} });
		await this.#send('POST', 'client/', {
			client_id: 'kepler',
			name: 'KeplerFS',
			confidential: true,
			password: secret,
			redirect_uri: [redirect],
			authorization_type: ['code'],
			token_endpoint_auth_method: ['client_secret_basic'],
			scope: [],
			enabled: true
		});
		for (const username of users) await this.#send('POST', 'user/', { username, password, scope: ['openid'], enabled: true });
	}

	#pluginParameters() {
		const pem = (type) => ({ type, format: 'pem' });
		const pair = generateKeyPairSync('rsa', { modulusLength: 2048, publicKeyEncoding: pem('spki'), privateKeyEncoding: pem('pkcs8') });
		return {
			iss: this.issuer,
			'jwt-type': 'rsa',
			'jwt-key-size': '256',
			key: pair.privateKey,
			cert: pair.publicKey,
			'jwks-show': true,
			'subject-type': 'public',
			'access-token-duration': 600,
			'refresh-token-duration': 600,
			'code-duration': 600,
			'auth-type-code-enabled': true,
			'auth-type-id-token-enabled': true,
			'auth-type-token-enabled': false,
			'auth-type-none-enabled': false,
			'auth-type-password-enabled': false,
			'auth-type-client-enabled': false,
			'auth-type-refresh-enabled': false,
			'pkce-allowed': true,
			'pkce-required': true
		};
	}

	async #send(method, path, body) {
		const response = await fetch(`${this.url}/api/${path}`, { method, headers: { 'Content-Type': 'application/json', Cookie: this.#cookie }, body: JSON.stringify(body) });
		assert.ok(response.ok, `${path}: ${response.status} ${await response.text()}`);
		return response;
	}

	stop() {
		this.#child?.kill('SIGKILL');
		rmSync(this.#folder, { recursive: true, force: true });
	}
}
