# Turns kiln-near.service and kiln-near.socket into the templates kiln-near@, for a near node of each further account.
s/^Description=.*/& for %i/
s/kiln-near\.\(socket\|service\)/kiln-near@%i.\1/g
s,/near\.\(conf\|sock\|failed\),/near-%i.\1,g
s/^ExecStart=.*/& --node-name near-%H-%i/
s/^SocketGroup=.*/&-%i/
s/^StateDirectory=.*/&-near-%i/
