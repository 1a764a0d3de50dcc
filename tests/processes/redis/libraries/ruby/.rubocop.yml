AllCops:
  NewCops: enable
  SuggestExtensions: false
  TargetRubyVersion: 3.1

Layout/LineLength:
  Max: 100

# A check is a straight list of calls and assertions, which these limits would cut into pieces.
Metrics/AbcSize:
  Enabled: false
Metrics/MethodLength:
  Max: 25
