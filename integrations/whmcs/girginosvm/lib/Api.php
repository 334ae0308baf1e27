<?php

declare(strict_types=1);

namespace Girginosvm;

/** Sends requests to the REST API over verified TLS, and writes them to the module log without their secrets. */
final class Api
{
    private const SECRET_FIELDS = ['password', 'url']; // The URL of a sign-in link is as good as a password.
    private const CERTIFICATE_ERRORS = [51, 60, 77]; // of libcurl: wrong name, unknown CA, unreadable CA

    private readonly \CurlHandle $curl;
    /** @var resource|null PHP deletes the file together with this object. */
    private $caFile = null;

    /** The timeout applies to each request, and to each wait for the cluster. The reason goes into its event log. */
    public function __construct(
        public readonly Server $server,
        private readonly string $reason,
        private readonly int $timeoutSeconds,
    ) {
        $this->curl = curl_init();
    }

    public function get(string $path, array $query = []): array
    {
        return $this->send('GET', $path . ($query ? '?' . http_build_query($query, '', '&') : ''));
    }

    /** Returns a "vm" or "customer", or null. It asks a majority, since a node that lags may not know it yet. */
    public function find(string $kind, string $externalId): ?array
    {
        try {
            return $this->get("/v1/{$kind}s/external:$externalId", ['fresh' => 1]);
        } catch (Problem $problem) {
            return $problem->kind === "$kind-missing" ? null : throw $problem;
        }
    }

    /** Returns the rows of all pages of a list. */
    public function rows(string $path): array
    {
        $rows = [];
        do {
            $page = $this->get($path, ['cursor' => $page['next'] ?? null]);
            array_push($rows, ...$page['items']);
        } while (!empty($page['next']));
        return $rows;
    }

    /** Sends a change, and waits until its operation has succeeded. Returns the answer to the change. */
    public function run(string $method, string $path, array $body = []): array
    {
        $answer = $this->send($method, $path, $body);
        $id = $answer['operation'] ?? '';
        if ($id === '') {
            return $answer;
        }
        $operation = $this->waitWhile("/v1/operations/$id", ['running']);
        if ($operation['state'] !== 'done') {
            throw empty($operation['problem'])
                ? new Problem('operation-ended', "operation $id has ended as {$operation['state']}; try again")
                : Problem::fromDetails($operation['problem']);
        }
        return $answer;
    }

    /** Like run(), but waits for a VM that is busy, as when its node slows it down after its volume was lowered. */
    public function runWhenIdle(string $path, array $body): array
    {
        $deadline = hrtime(true) + $this->timeoutSeconds * 1e9;
        while (true) {
            try {
                return $this->run('POST', $path, $body);
            } catch (Problem $problem) {
                if ($problem->kind !== 'vm-busy' || hrtime(true) >= $deadline) {
                    throw $problem;
                }
                usleep(500_000);
            }
        }
    }

    /** Returns a VM or an operation as soon as it has none of these states. */
    public function waitWhile(string $path, array $states): array
    {
        $deadline = hrtime(true) + $this->timeoutSeconds * 1e9;
        for ($pauseMs = 25; hrtime(true) < $deadline; $pauseMs = min(2 * $pauseMs, 999)) {
            usleep($pauseMs * 1000);
            $object = $this->get($path, ['fresh' => 1]);
            if (!in_array($object['state'], $states, true)) {
                return $object;
            }
        }
        throw new Problem(
            'still-running',
            "the cluster is still working on it after {$this->timeoutSeconds} s; repeat the command later",
        );
    }

    public function send(string $method, string $path, ?array $body = null, string $reason = ''): array
    {
        $this->prepare($method, $path, $body, $reason ?: $this->reason);
        $text = curl_exec($this->curl);
        $status = curl_getinfo($this->curl, CURLINFO_RESPONSE_CODE);
        $answer = json_decode((string) $text, true);
        $request = "$method $path " . self::withoutSecrets($body);
        logModuleCall('girginosvm', $this->reason, $request, "$status " . self::withoutSecrets($answer), '', []);
        if ($text === false) {
            $hint = in_array(curl_errno($this->curl), self::CERTIFICATE_ERRORS, true)
                ? 'put ca.crt of the cluster into Access Hash, and use a name or address that the certificate has'
                : 'check the connection, and repeat the command';
            throw new Problem('no-answer', "no answer from {$this->server->url}: " . curl_error($this->curl) . "; $hint");
        }
        if ($status < 300 && is_array($answer)) {
            return $answer;
        }
        throw isset($answer['code'], $answer['detail'])
            ? Problem::fromDetails($answer)
            : new Problem('no-api', "{$this->server->url} does not answer like the API (status $status); check the port");
    }

    private function prepare(string $method, string $path, ?array $body, string $reason): void
    {
        $options = [
            CURLOPT_URL => $this->server->url . $path,
            CURLOPT_CUSTOMREQUEST => $method,
            CURLOPT_HTTPHEADER => ["Authorization: Bearer {$this->server->token}"],
            CURLOPT_RETURNTRANSFER => true,
            CURLOPT_SSL_VERIFYPEER => true,
            CURLOPT_SSL_VERIFYHOST => 2,
            CURLOPT_CONNECTTIMEOUT => 10,
            CURLOPT_TIMEOUT => $this->timeoutSeconds,
        ];
        if ($body !== null) {
            $options[CURLOPT_POSTFIELDS] = json_encode((object) $body, JSON_THROW_ON_ERROR);
            // A node decodes only reasons that are not ASCII.
            $why = preg_match('/^[ -~]*$/D', $reason) ? $reason : rawurlencode($reason);
            array_push($options[CURLOPT_HTTPHEADER], 'Content-Type: application/json', "X-Why: $why");
        }
        if ($this->server->caCertificate !== '') {
            $options[CURLOPT_CAINFO] = $this->caPath();
        }
        curl_reset($this->curl);
        curl_setopt_array($this->curl, $options);
    }

    /** Returns a temporary file with the CA. Before PHP 8.2 and libcurl 7.77, a CA cannot be passed as text. */
    private function caPath(): string
    {
        if ($this->caFile === null) {
            $this->caFile = tmpfile() ?: throw new Problem('no-file', 'cannot write the CA to ' . sys_get_temp_dir());
            fwrite($this->caFile, $this->server->caCertificate);
        }
        return stream_get_meta_data($this->caFile)['uri'];
    }

    private static function withoutSecrets(mixed $body): string
    {
        if (!is_array($body)) {
            return '';
        }
        $hidden = array_intersect_key(array_fill_keys(self::SECRET_FIELDS, '(hidden)'), $body);
        return json_encode($hidden + $body, JSON_UNESCAPED_UNICODE | JSON_UNESCAPED_SLASHES | JSON_HEX_TAG);
    }
}
