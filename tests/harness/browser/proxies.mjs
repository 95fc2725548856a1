/** nginx and Caddy in front of a cluster, with the configurations of docs/guide/PROXY.md. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import http from 'node:http';
import net from 'node:net';
import { join } from 'node:path';
import { freePort } from './cluster.mjs';
import { demand } from './demand.mjs';
import { eventually } from './eventually.mjs';

const ROOT = new URL('../../../', import.meta.url).pathname;
const DOCS = readFileSync(join(ROOT, 'docs/guide/PROXY.md'), 'utf8');
export const HOST = 'files.example.com';

/** The code block of a language in the docs, with the addresses of these nodes. */
function documented(language, nodes) {
	const block = new RegExp(`\`\`\`${language}\\n([^]*?)\`\`\``).exec(DOCS);
	assert.ok(block, `docs/guide/PROXY.md has no ${language} block`);
	return block[1].replace(/10\.0\.0\.([123]):3000/g, (_, number) => `127.0.0.1:${nodes[number - 1].http}`);
}

/** The settings that the docs give each node, for a proxy on this machine. */
export const SETTINGS = Object.fromEntries(
	documented('sh', []).replace('10.0.0.9', '127.0.0.1').trim().split('\n').map((line) => line.split('='))
);

/** Each writes its configuration into `folder` and returns its arguments. */
const CONFIGURE = {
	nginx(folder, port, nodes) {
		const request = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${HOST} -keyout key.pem -out cert.pem`;
		execFileSync('openssl', request.split(' '), { cwd: folder, stdio: 'ignore' });
		const site = documented('nginx', nodes).replace('listen 443', `listen 127.0.0.1:${port}`).replaceAll('/etc/ssl/kepler', folder);
		const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `${kind}_temp_path ${folder}/${kind};`);
		// As root, nginx gives its folders to this user. A user namespace has no other.
		const main = `user root; daemon off; master_process off; pid ${folder}/pid; error_log stderr crit; events {}`;
		writeFileSync(join(folder, 'nginx.conf'), `${main}\nhttp { access_log off; ${paths.join(' ')}\n${site}}\n`);
		return ['-e', 'stderr', '-c', join(folder, 'nginx.conf')];
	},
	caddy(folder, port, nodes) {
		// A certificate of Caddy's own authority, which is installed nowhere.
		const options = ['admin off', 'local_certs', 'skip_install_trust', 'auto_https disable_redirects', 'default_bind 127.0.0.1', `https_port ${port}`, 'log {\nlevel FATAL\n}'];
		writeFileSync(join(folder, 'Caddyfile'), `{\n${options.join('\n')}\n}\n${documented('caddyfile', nodes)}`);
		return ['run', '--config', join(folder, 'Caddyfile')];
	}
};

const accepts = (port) =>
	new Promise((resolve) => {
		const socket = net.connect(port, '127.0.0.1', () => resolve(Boolean(socket.destroy())));
		socket.on('error', () => resolve(false));
	});

/**
 * Starts `nginx` or `caddy`. Clients reach it as `https://HOST` by using `tunnel` as their HTTP proxy, which stands in for
 * DNS and port 443 and leads nowhere else.
 */
export async function startProxy(program, cluster) {
	const folder = mkdtempSync(join(cluster.folder, `${program}-`));
	const port = await freePort();
	const args = CONFIGURE[program](folder, port, cluster.nodes);
	const child = spawn(demand(program), args, { env: { HOME: folder }, stdio: ['ignore', 'ignore', 'inherit'] });
	const exited = once(child, 'exit');
	const failed = exited.then(() => assert.fail(`${program} ended`));
	await Promise.race([failed, eventually(`${program} listens`, () => accepts(port))]);
	const server = http.createServer((_, response) => response.writeHead(403).end());
	server.on('connect', (request, client) => {
		client.on('error', () => client.destroy());
		if (request.url !== `${HOST}:443`) return void client.destroy();
		const upstream = net.connect(port, '127.0.0.1', () => {
			client.write('HTTP/1.1 200 OK\r\n\r\n');
			client.pipe(upstream).pipe(client);
		});
		upstream.on('error', () => client.destroy());
	});
	await once(server.listen(0, '127.0.0.1'), 'listening');
	return {
		folder,
		tunnel: `http://127.0.0.1:${server.address().port}`,
		async stop() {
			server.close();
			child.kill('SIGKILL');
			await exited;
		}
	};
}
