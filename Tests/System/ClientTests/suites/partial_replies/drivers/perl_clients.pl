# Drives a Perl client: `perl_clients.pl MODULE`. ../driver.py describes the protocol.
use strict;
use warnings;

my $module = shift;
eval "require $module" or die $@;
$| = 1;
print $module->VERSION, "\n";

# Only Cache::Memcached::Fast distinguishes a refusal (false) from a failure (undef).
sub written {
    my ($verb, $result) = @_;
    return "yes" if $result;
    return $verb eq "set" ? "failed" : "unclear" if $module eq "Cache::Memcached";
    return defined $result ? "no" : "failed";
}

my %clients;
while (<STDIN>) {
    my ($address, $verb, $key) = split;
    my $client = $clients{$address} //= $module->new({servers => [$address]});
    # In void context, the libraries would not wait for the reply.
    my $result = $client->$verb($key, $verb eq "set" || $verb eq "add" ? "new" : ());
    if ($verb eq "get" || $verb eq "incr") {
        print $result ? "value " . ($result =~ s/\s+/ /gr) : "unclear", "\n";
    } else {
        print written($verb, $result), "\n";
    }
}
