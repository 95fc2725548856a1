/** Commands that use this very cluster. */
import type { Member } from '$lib/api';
import { isLoopback } from './links';

export interface Snippet {
	title: string;
	about: string;
	code: string;
}

interface Facts {
	origin: string;
	members: Pick<Member, 'id' | 'addr' | 'gossip_port' | 'status'>[];
	me: string | null;
	token: boolean;
	/** The reader has the API token, and not an access key or a password. */
	isRoot?: boolean;
}

const ETC = '/etc/kepler';
/** Stands for what only the reader knows. */
const THIS_MACHINE = 'THIS_MACHINES_ADDRESS';

export function snippets({ origin, members, token, isRoot }: Facts): Snippet[] {
	const auth = token ? " \\\n  -H 'Authorization: Bearer TOKEN'" : '';
	const hasKey = token && !isRoot;
	const rootSecret = token ? 'TOKEN' : 'kepler';
	return [
		{
			title: 'curl',
			about: 'Store, read, list and delete, with nothing but HTTP.',
			code: [
				`curl -T photo.jpg${auth} \\\n  ${origin}/v1/files/photos/photo.jpg`,
				`curl -O${auth} \\\n  ${origin}/v1/files/photos/photo.jpg`,
				`curl${auth} \\\n  '${origin}/v1/files?prefix=photos/'`,
				`curl -X DELETE${auth} \\\n  ${origin}/v1/files/photos/photo.jpg`
			].join('\n')
		},
		{
			title: 'kepler',
			about: 'The command line: progress bars, folders, checks each chunk against its CID.',
			code: [
				`export KEPLER_URL=${origin}`,
				...(token ? ['export KEPLER_TOKEN=TOKEN'] : []),
				'kepler put photo.jpg photos/photo.jpg',
				'kepler get photos/photo.jpg',
				'kepler ls -l photos/',
				'kepler locate photos/photo.jpg',
				'kepler cluster status'
			].join('\n')
		},
		{
			title: 'S3 clients',
			about: 'For aws, boto3, restic, rclone and whatever else speaks S3. A bucket is a folder at the top.',
			code: [
				`export AWS_ENDPOINT_URL=${origin}`,
				'export AWS_DEFAULT_REGION=us-east-1',
				`export AWS_ACCESS_KEY_ID=${hasKey ? 'ID' : 'root'}`,
				`export AWS_SECRET_ACCESS_KEY=${hasKey ? 'SECRET' : rootSecret}`,
				'aws s3 mb s3://photos',
				'aws s3 sync . s3://photos',
				'restic -r s3:$AWS_ENDPOINT_URL/backups init',
				`rclone lsf ":s3,provider=Other,env_auth,endpoint='$AWS_ENDPOINT_URL':photos"`
			].join('\n')
		},
		{
			title: 'A drive for programs',
			about: 'On Linux: a folder in which programs work as on a disk. It switches to another node when this one is down. End it with `umount ~/kepler`.',
			code: [
				`export KEPLER_URL=${origin}`,
				...(token ? ['export KEPLER_TOKEN=TOKEN'] : []),
				'mkdir -p ~/kepler && kepler mount ~/kepler'
			].join('\n')
		},
		{
			title: 'Python',
			about: 'The standard library is enough.',
			code: [
				'import json, urllib.request',
				'',
				`NODE = "${origin}"`,
				`HEADERS = {${token ? '"Authorization": "Bearer TOKEN"' : ''}}`,
				'',
				'def call(method, path, data=None):',
				'    url = NODE + path',
				'    request = urllib.request.Request(url, data, HEADERS, method=method)',
				'    with urllib.request.urlopen(request) as answer:',
				'        return answer.read()',
				'',
				'receipt = json.loads(call("PUT", "/v1/files/notes/hello.txt", b"hello"))',
				'print(receipt["cid"], receipt["replicas"]["nodes"])',
				'print(call("GET", "/v1/files/notes/hello.txt"))'
			].join('\n')
		},
		// The secrets of a cluster with a token come with an invitation, and are in no file that a command could name.
		...(token ? [] : nodeSnippets(members)),
		{
			title: 'Live events',
			about: 'Cluster events, as server-sent events.',
			code: `curl -N${auth} ${origin}/v1/events`
		}
	];
}

function nodeSnippets(members: Facts['members']): Snippet[] {
	const alive = members.filter((m) => m.status === 'alive').slice(0, 2);
	const host = (addr: string) => (addr.includes(':') ? `[${addr}]` : addr);
	const seeds = alive.map((m) => `${host(m.addr)}:${m.gossip_port}`).join(',') || '127.0.0.1:4001';
	const next = fresh(members.map((m) => m.id));
	const remote = members.some((m) => m.status !== 'left' && !isLoopback(m.addr));
	// A node is told of at the address that it is bound to: on loopback the others could not reach it.
	const place = remote ? [`BIND_ADDR=${THIS_MACHINE}`] : ['HTTP_PORT=0', 'GOSSIP_PORT=0', 'TRANSFER_PORT=0'];
	const code = (...parts: string[][]) => parts.filter((p) => p.length).map((p) => p.join(' ')).join(' \\\n  ');
	return [
		{
			title: remote ? 'Another node' : 'Another node on this machine',
			about: remote
				? `Put the address at which the others reach it in place of ${THIS_MACHINE}. It joins through any member, takes its share of the ring and its chunks.`
				: 'It joins through any member, with the CLUSTER_KEY of the others if they have one, takes its share of the ring and its chunks.',
			code: code(
				[`NODE_ID=${next}`, ...place],
				[`SEEDS=${seeds}`],
				remote ? [`CLUSTER_KEY_FILE=${ETC}/cluster.key`] : [],
				remote ? [`API_TOKEN_FILE=${ETC}/api.token`] : [],
				['kepler-node']
			)
		},
		{
			title: 'systemd',
			about: `A node that starts with its machine: /etc/systemd/system/kepler-node.service${remote ? `, with the cluster's key and its token in ${ETC}` : ''}`,
			code: [
				'[Unit]',
				'Description=KeplerFS node',
				'After=network-online.target',
				'Wants=network-online.target',
				'RequiresMountsFor=/var/lib/kepler',
				'',
				'[Service]',
				'Type=notify',
				'TimeoutStartSec=1h',
				'DynamicUser=yes',
				'StateDirectory=kepler',
				'StateDirectoryMode=0700',
				'Environment=DATA_DIR=/var/lib/kepler',
				`Environment=NODE_ID=${next}`,
				`Environment=SEEDS=${seeds}`,
				`Environment=${place.join(' ')}`,
				...(remote
					? [
							`LoadCredential=cluster.key:${ETC}/cluster.key`,
							`LoadCredential=api.token:${ETC}/api.token`,
							'Environment=CLUSTER_KEY_FILE=%d/cluster.key',
							'Environment=API_TOKEN_FILE=%d/api.token'
						]
					: []),
				'ExecStart=kepler-node',
				'TimeoutStopSec=60',
				'Restart=on-failure',
				'RestartSec=2',
				'LimitNOFILE=65536',
				'',
				'[Install]',
				'WantedBy=multi-user.target'
			].join('\n')
		}
	];
}

/** A key as programs take it. */
export function keySnippets(origin: string, id: string, secret: string): Omit<Snippet, 'about'>[] {
	return [
		{ title: 'Id', code: id },
		{ title: 'Secret', code: secret },
		{ title: 'kepler', code: `export KEPLER_URL=${origin}\nexport KEPLER_TOKEN=${id}.${secret}` },
		{
			title: 'S3 clients',
			code: [
				`export AWS_ACCESS_KEY_ID=${id}`,
				`export AWS_SECRET_ACCESS_KEY=${secret}`,
				`export AWS_ENDPOINT_URL=${origin}`,
				'export AWS_DEFAULT_REGION=us-east-1'
			].join('\n')
		}
	];
}

/** The next name in the manner of those there are: node-d after node-c. */
export function fresh(ids: string[]): string {
	const taken = new Set(ids);
	for (let i = 0; i < 26; i += 1) {
		const id = `node-${String.fromCharCode(97 + i)}`;
		if (!taken.has(id)) return id;
	}
	for (let i = 27; ; i += 1) if (!taken.has(`node-${i}`)) return `node-${i}`;
}
