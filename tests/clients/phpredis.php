<?php
// phpredis, unmodified: php phpredis.php PORT [cluster|sentinel]

function expect(mixed $found, mixed $wanted): void
{
    if ($found !== $wanted) {
        fwrite(STDERR, 'expected ' . json_encode($wanted) . ', found ' . json_encode($found) . "\n");
        exit(1);
    }
}

[$port, $kind] = [(int) $argv[1], $argv[2] ?? 'replicated'];
$password = getenv('REDIS_PASSWORD');
if ($kind === 'cluster') {
    $client = new RedisCluster(null, ["127.0.0.1:$port"], 0, 0, false, $password);
} else {
    if ($kind === 'sentinel') {
        $port = (int) (new RedisSentinel('127.0.0.1', $port, 0, null, 0, 0, $password))->getMasterAddrByName('mymaster')[1];
    }
    $client = new Redis();
    $client->connect('127.0.0.1', $port);
    $client->auth($password);
    $client->select(4);
}

expect($client->set('php:text', 'value', ['ex' => 100]), true);
expect($client->get('php:text'), 'value');
expect($client->get('php:none'), false);
$client->hMSet('php:hash', ['a' => '1', 'b' => 'zwei']);
expect($client->hGetAll('php:hash'), ['a' => '1', 'b' => 'zwei']);
$client->zAdd('php:board', 1, 'x', 2.5, 'y');
expect($client->zRange('php:board', 0, -1, true), ['x' => 1.0, 'y' => 2.5]);
foreach (range(0, 99) as $number) {
    $client->set("php:many:$number", $number);
}
expect($client->mGet(['php:many:0', 'php:many:99', 'php:none']), ['0', '99', false]);
$client->del('{php}:sum');
$client->multi();
$client->incr('{php}:sum');
$client->incrBy('{php}:sum', 4);
expect($client->exec(), [1, 5]);
expect($client->eval("return redis.call('INCRBY', KEYS[1], ARGV[1])", ['{php}:sum', 10], 1), 15);
$client->setOption(Redis::OPT_SERIALIZER, Redis::SERIALIZER_PHP);
$client->set('php:object', ['list' => [1, 2]]);
expect($client->get('php:object'), ['list' => [1, 2]]);
echo "phpredis works\n";
